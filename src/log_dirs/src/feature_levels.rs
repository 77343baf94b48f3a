//! What is known of features without asking anybody: the levels of each release, and what levels need.

use super::features::{FeatureError, Release};
use corelog_metadata::features::REGISTERED;
use corelog_metadata::image::METADATA_VERSION;

/// Kafka's features, in its order: name, and from which `metadata.version` on each level from 1 is the default
/// (`Feature`, `FeatureVersion.bootstrapMetadataVersion`).
const FEATURES: [(&str, &[i16]); 6] = [
    ("kraft.version", &[21]),
    ("transaction.version", &[24, 24]),
    ("group.version", &[22]),
    ("eligible.leader.replicas.version", &[26]),
    ("share.version", &[28, 31]),
    ("streams.version", &[29]),
];

/// A level that needs one of another feature.
const NEEDS: [(&str, i16, &str, i16); 1] = [("eligible.leader.replicas.version", 1, METADATA_VERSION, 23)];

/// All features but metadata.version, with their levels in a release.
pub fn levels_of(release: Release) -> impl Iterator<Item = (&'static str, i16)> {
    FEATURES.into_iter().map(move |(feature, since)| {
        let level = since.iter().filter(|since| **since <= release.level).count();
        (feature, i16::try_from(level).unwrap_or(i16::MAX))
    })
}

/// The levels of other features that a level requires.
pub fn requirements(feature: &str, level: i16) -> impl Iterator<Item = (&'static str, i16)> {
    NEEDS
        .into_iter()
        .filter(move |(of, at, ..)| *of == feature && *at == level)
        .map(|(.., other, level)| (other, level))
}

/// `feature=level`.
///
/// # Errors
/// It is not written so.
pub fn name_and_level(text: &str) -> Result<(&str, i16), FeatureError> {
    let (name, level) = text.split_once('=').ok_or_else(|| FeatureError::NoEqualsSign(text.into()))?;
    let level = level.trim();
    match level.parse() {
        Ok(number) => Ok((name.trim(), number)),
        Err(_) => Err(FeatureError::LevelNotANumber { text: text.into(), level: level.into() }),
    }
}

/// The levels of a release, the newest when none is named: a line for each feature (`version-mapping`).
///
/// # Errors
/// There is no such release.
pub fn mapping(release: Option<&str>) -> Result<String, FeatureError> {
    let text = release.unwrap_or(Release::LATEST.name);
    let release = Release::by_name(text)?;
    let mut lines = format!("{METADATA_VERSION}={} ({text})\n", release.level);
    lines.extend(levels_of(release).map(|(feature, level)| format!("{feature}={level}\n")));
    Ok(lines)
}

/// What a level needs, given as `feature=level` (`feature-dependencies`).
///
/// # Errors
/// A feature or level that is not known.
pub fn dependencies(asked: &str) -> Result<String, FeatureError> {
    let (feature, level) = name_and_level(asked)?;
    if feature == METADATA_VERSION {
        let release = Release::by_level(level).ok_or(FeatureError::UnknownMetadataVersion(level))?;
        return Ok(format!("{feature}={level} ({}) has no dependencies.\n", release.name));
    }
    let known = REGISTERED.iter().find(|it| it.name == feature);
    let known = known.ok_or_else(|| FeatureError::Unknown(feature.into()))?;
    if !(known.min..=known.max).contains(&level) {
        return Err(FeatureError::UnknownLevel { name: known.name, level });
    }
    let needs = requirements(feature, level);
    let need = |(other, needed): (&str, i16)| {
        let name = Release::by_level(needed).filter(|_| other == METADATA_VERSION);
        let name = name.map(|release| format!(" ({})", release.name)).unwrap_or_default();
        format!("    {other}={needed}{name}\n")
    };
    let needs: String = needs.map(need).collect();
    Ok(match needs.is_empty() {
        true => format!("{feature}={level} has no dependencies.\n"),
        false => format!("{feature}={level} requires:\n{needs}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_level_of_a_release_is_beyond_what_is_supported() {
        for (feature, level) in levels_of(Release::LATEST) {
            let known = REGISTERED.iter().find(|it| it.name == feature).unwrap();
            assert_eq!(level, known.max, "{feature}");
        }
        let first = Release::by_level(7).unwrap();
        assert!(levels_of(first).all(|(_, level)| level == 0));
        assert_eq!(
            levels_of(Release::by_level(24).unwrap()).map(|(_, level)| level).collect::<Vec<_>>(),
            [1, 2, 1, 0, 0, 0]
        );
    }
}
