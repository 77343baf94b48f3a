//! The settings of a bucket that remove objects or keep deleted ones. Pure.

/// The XML of the settings. `None` where the store does not tell.
#[derive(Debug, Default)]
pub struct BucketRules {
    pub(crate) lifecycle: Option<String>,
    pub(crate) versioning: Option<String>,
    pub(crate) object_lock: Option<String>,
    pub(crate) key_prefix: String,
}

/// The storage classes whose objects have to be restored before they can be read.
const ARCHIVES: [&str; 2] = ["GLACIER", "DEEP_ARCHIVE"];

impl BucketRules {
    /// Whether the lifecycle rules and the versioning could be read.
    pub fn are_known(&self) -> bool {
        self.lifecycle.is_some() && self.versioning.is_some()
    }

    /// One sentence for each setting that destroys segments, or keeps deleted ones.
    pub fn problems(&self) -> Vec<String> {
        let (mut problems, mut expires_old_versions) = (Vec::new(), false);
        for rule in elements(self.lifecycle.as_deref().unwrap_or_default(), "Rule").filter(|rule| self.applies(rule)) {
            let id = elements(rule, "ID").next().unwrap_or_default();
            if elements(rule, "Expiration").any(|it| it.contains("<Days>") || it.contains("<Date>")) {
                problems
                    .push(format!("the lifecycle rule {id:.100?} deletes segments, whatever their topic's retention"));
            }
            let mut classes = elements(rule, "Transition").flat_map(|it| elements(it, "StorageClass"));
            if classes.any(|class| ARCHIVES.contains(&class)) {
                problems.push(format!("the lifecycle rule {id:.100?} archives segments, so that they cannot be read"));
            }
            expires_old_versions |= elements(rule, "NoncurrentVersionExpiration").next().is_some();
        }
        let is_versioned = elements(self.versioning.as_deref().unwrap_or_default(), "Status").any(|it| it == "Enabled");
        if is_versioned && self.lifecycle.is_some() && !expires_old_versions {
            problems.push(
                "versioning keeps deleted segments for ever: no lifecycle rule expires noncurrent versions".into(),
            );
        }
        problems
    }

    /// How long Object Lock keeps each new object, such as `COMPLIANCE for 30 days`.
    pub fn default_retention(&self) -> Option<String> {
        let retention = elements(self.object_lock.as_deref()?, "DefaultRetention").next()?;
        let period = |unit: &str| Some(format!("{:.10} {}", elements(retention, unit).next()?, unit.to_lowercase()));
        Some(format!("{:.20} for {}", elements(retention, "Mode").next()?, period("Days").or_else(|| period("Years"))?))
    }

    /// Segments have no tags.
    fn applies(&self, rule: &str) -> bool {
        let prefix = elements(rule, "Prefix").next().unwrap_or_default().replace("&amp;", "&");
        elements(rule, "Status").any(|status| status == "Enabled")
            && (self.key_prefix.starts_with(&prefix) || prefix.starts_with(&self.key_prefix))
            && elements(rule, "Tag").next().is_none()
    }
}

/// What stands between each `<name>` and `</name>`.
fn elements<'a>(mut xml: &'a str, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let (open, close) = (format!("<{name}>"), format!("</{name}>"));
    std::iter::from_fn(move || {
        let content;
        (content, xml) = xml.split_once(&open)?.1.split_once(&close)?;
        Some(content.trim())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(rule: &str, versioning: &str) -> String {
        let lifecycle = Some(format!("<LifecycleConfiguration><Rule><ID>r</ID>{rule}</Rule></LifecycleConfiguration>"));
        let versioning =
            Some(format!("<VersioningConfiguration><Status>{versioning}</Status></VersioningConfiguration>"));
        BucketRules { lifecycle, versioning, object_lock: None, key_prefix: "kafka/".into() }.problems().join("; ")
    }

    #[test]
    fn only_rules_that_reach_segments_count() {
        let expiry = |status, filter| {
            format!("<Status>{status}</Status><Filter>{filter}</Filter><Expiration><Days>9</Days></Expiration>")
        };
        for filter in ["", "<Prefix>ka</Prefix>", "<And><Prefix>kafka/orders</Prefix></And>"] {
            assert!(problems(&expiry("Enabled", filter), "Suspended").contains("\"r\" deletes"), "{filter}");
        }
        for (status, filter) in
            [("Disabled", ""), ("Enabled", "<Prefix>logs/</Prefix>"), ("Enabled", "<Tag><Key>k</Key></Tag>")]
        {
            assert_eq!(problems(&expiry(status, filter), "Suspended"), "", "{filter}");
        }
        let transition =
            |class| format!("<Status>Enabled</Status><Transition><StorageClass>{class}</StorageClass></Transition>");
        assert!(problems(&transition("GLACIER"), "").contains("archives"));
        assert_eq!(problems(&transition("GLACIER_IR"), ""), "");
    }

    #[test]
    fn versioning_needs_a_rule_for_noncurrent_versions() {
        assert!(problems("", "Enabled").contains("noncurrent"));
        let rule = "<Status>Enabled</Status><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>\
                    <NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>";
        assert_eq!(problems(rule, "Enabled"), "");
    }
}
