//! The schema of a request: parsed, found among a subject's versions, and checked against them (pure).

use crate::access::{Action, Rights};
use crate::annotations::{self, are_equal, checked_metadata, checked_rule_set};
use crate::budget::Budget;
use crate::error::{Error, Result, code};
use crate::image::{Image, Subject, Version, missing_reference};
use crate::names;
use crate::settings::{Config, Mode};
use crate::stored::{Extras, Reference, StoredSchema};
use corelog_schema::limits::REFERENCES_MAX;
use corelog_schema::{Format, Level, Schema, Strictness, incompatibilities};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A missed look-up is compared with so many of the newest versions.
const VERSIONS_DIFFED_MAX: usize = 10;
/// A schema whose JSON takes more memory is not looked up with sorted members.
const SORTED_BYTES_MAX: usize = 16 << 20;

/// The body of a request to register, look up or check a schema.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SchemaRequest {
    pub(crate) schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
    pub(crate) id: Option<i32>,
    pub(crate) version: Option<i32>,
}

impl SchemaRequest {
    /// Refuses what is too large to wait in a queue.
    pub fn check_size(&self) -> Result<()> {
        if self.references.as_ref().is_some_and(|references| references.len() > REFERENCES_MAX) {
            return Err(Error::new(code::TOO_LARGE, format!("A schema may have at most {REFERENCES_MAX} references.")));
        }
        self.metadata.iter().chain(&self.rule_set).try_for_each(annotations::check_size)
    }

    fn format(&self) -> Result<Format> {
        let name = self.schema_type.as_deref().filter(|name| !name.is_empty()).unwrap_or("AVRO");
        Format::from_name(name).ok_or_else(|| Error::invalid_schema("schemaType must be AVRO, JSON or PROTOBUF"))
    }

    /// Whether it repeats `stored` to the letter, which needs no parsing.
    pub(crate) fn repeats(&self, stored: &StoredSchema) -> bool {
        self.schema.as_deref() == Some(stored.text())
            && self.format() == Ok(stored.format)
            && self.references.as_deref().unwrap_or_default() == stored.references()
            && are_equal(self.metadata.as_ref(), stored.metadata())
            && are_equal(self.rule_set.as_ref(), stored.rule_set())
    }
}

/// See the module.
pub(crate) struct Candidate<'a> {
    image: &'a Image,
    budget: &'a Budget,
    request: &'a SchemaRequest,
    context: &'a str,
    pub config: Config,
    pub parsed: Schema,
    /// Why it may be looked up, but not registered.
    pub flaw: Option<Error>,
    normalizes: bool,
    /// As in the request, with numbers for `latest`.
    pub given: Extras,
    /// With what it inherits from the latest version and the config.
    pub merged: Extras,
}

impl<'a> Candidate<'a> {
    /// A request with only metadata or rules stands for the latest version's schema.
    pub fn new(
        image: &'a Image,
        rights: &dyn Rights,
        budget: &'a Budget,
        subject: &'a str,
        request: &'a SchemaRequest,
        normalize: bool,
    ) -> Result<Self> {
        let (context, config) = (names::split(subject).0, image.config(subject));
        let normalizes = normalize || config.normalizes();
        let latest = image.subject(subject).and_then(Subject::latest).map(|version| &*version.schema);
        let (format, text, mut references) =
            match (request.schema.as_deref().filter(|it| !it.trim().is_empty()), latest) {
                (Some(text), _) => (request.format()?, text, resolve_references(image, rights, subject, request)?),
                (None, Some(latest)) if request.metadata.is_some() || request.rule_set.is_some() => {
                    (latest.format, latest.text(), latest.references().to_vec())
                }
                (None, _) => return Err(Error::invalid_schema("the request has no \"schema\", or an empty one")),
            };
        let closure = image.resolve(context, &references)?;
        let (parsed, flaw) = match Schema::parse(format, text, &closure, Strictness::Strict) {
            Ok(parsed) => (parsed, None),
            Err(error) => {
                let lenient = Schema::parse(format, text, &closure, Strictness::Lenient);
                (lenient.map_err(|_| error.clone())?, Some(error.into()))
            }
        };
        if normalizes {
            references.sort();
            references.dedup();
        }
        let metadata = request.metadata.as_ref().map(checked_metadata).transpose()?;
        let rule_set = request.rule_set.as_ref().map(checked_rule_set).transpose()?;
        let given = Extras { references, metadata, rule_set };
        let merged = inherit(&given, latest.map(StoredSchema::extras), &config);
        Ok(Self { image, budget, request, context, config, parsed, flaw, normalizes, given, merged })
    }

    /// What would be stored.
    pub fn text(&self) -> &str {
        if self.normalizes { self.parsed.normalized() } else { self.parsed.text() }
    }

    /// The newest of `versions` that has this schema, preferring the same text. `accepts` judges metadata and rules.
    pub fn find<'v>(
        &self,
        versions: impl DoubleEndedIterator<Item = &'v Version>,
        spelling: Spelling,
        accepts: impl Fn(&Extras) -> bool,
    ) -> Option<&'v Version> {
        let possible: Vec<_> =
            self.budget.limit(versions.rev()).filter(|version| accepts(version.schema.extras())).collect();
        let exact = self.budget.limit(possible.iter()).find(|version| self.has_text_of(&version.schema));
        let similar = || {
            let fingerprint = fingerprint(&self.parsed);
            self.budget
                .limit(possible.iter())
                .find(|version| self.has_structure_of(&version.schema, fingerprint, spelling))
        };
        exact.or_else(similar).copied()
    }

    /// As [`Self::find`], with the request's own metadata and rules, or else with those that it inherits.
    pub fn find_annotated<'v>(&self, versions: &[&'v Version], spelling: Spelling) -> Option<&'v Version> {
        let find = |wanted: &Extras| self.find(versions.iter().copied(), spelling, |it| it.has_annotations_of(wanted));
        find(&self.given).or_else(|| (self.merged != self.given).then(|| find(&self.merged))?)
    }

    /// The schema of any subject of the context that has this content. Karapace keeps a text as it came, or sorted.
    pub fn find_in_context(&self) -> Option<&'a Arc<StoredSchema>> {
        let with_text = |text: &str| {
            self.image.schemas_with_guid(self.merged.guid(text)).find(|stored| {
                self.image.context_of(stored) == self.context
                    && stored.extras().has_annotations_of(&self.merged)
                    && self.is(stored)
            })
        };
        with_text(self.text()).or_else(|| {
            let given = self.request.schema.as_deref().filter(|_| !self.normalizes)?;
            with_text(given).or_else(|| with_text(&with_sorted_members(given)?))
        })
    }

    /// Whether `stored` is this schema in any spelling, leaving metadata and rules aside.
    pub fn is(&self, stored: &Arc<StoredSchema>) -> bool {
        self.has_text_of(stored) || self.has_structure_of(stored, fingerprint(&self.parsed), Spelling::Any)
    }

    fn has_text_of(&self, stored: &StoredSchema) -> bool {
        stored.format == self.parsed.format() && stored.text() == self.text() && self.has_references_of(stored)
    }

    fn has_references_of(&self, stored: &StoredSchema) -> bool {
        let sorted = |context: &str, references: &[Reference]| {
            let qualified =
                references.iter().map(|it| (it.name.clone(), names::qualify(context, &it.subject), it.version));
            qualified.collect::<std::collections::BTreeSet<_>>()
        };
        sorted(self.context, &self.given.references) == sorted(self.image.context_of(stored), stored.references())
    }

    fn has_structure_of(&self, stored: &Arc<StoredSchema>, own_fingerprint: u32, spelling: Spelling) -> bool {
        let format = self.parsed.format();
        if stored.format != format || ![0, own_fingerprint].contains(&stored.fingerprint.load(Ordering::Relaxed)) {
            return false;
        }
        // Avro's serializers send a schema with its references inlined.
        let is_inlined = format == Format::Avro && self.given.references.is_empty() && !stored.references().is_empty();
        if !is_inlined && !self.has_references_of(stored) {
            return false;
        }
        let Ok(other) = self.image.parse(stored) else { return false };
        stored.fingerprint.store(fingerprint(&other), Ordering::Relaxed);
        let is_descriptor =
            format == Format::Protobuf && self.request.schema.as_ref().is_some_and(|it| !it.contains([';', '{']));
        // A text that is sorted, or that another registry printed, does not tell how its author spelled it.
        let lost_spelling = || stored.text() != other.text() || stored.text() == other.normalized();
        other.identity() == self.parsed.identity()
            && (spelling == Spelling::Any || self.normalizes || is_inlined || is_descriptor || lost_spelling())
    }

    /// How it differs from the most similar of the newest versions, as a sentence.
    pub fn nearest_difference(&self, subject: &Subject) -> Option<String> {
        let compare = |version: &Version| {
            let other = self.image.parse(&version.schema).ok()?;
            let (distance, description) = self.parsed.difference(&other).map_or_else(
                || (0, "the references, metadata or rules differ".to_owned()),
                |difference| (difference.distance, difference.description),
            );
            Some((distance, format!("The nearest is version {}: {description}", version.number)))
        };
        let differences =
            subject.live().rev().take(VERSIONS_DIFFED_MAX).take_while(|_| self.budget.has_time()).filter_map(compare);
        differences.min_by_key(|(distance, _)| *distance).map(|(_, sentence)| sentence)
    }

    /// What stands against it as the next version of `subject`.
    pub fn conflicts_with_subject(&self, subject: Option<&Subject>) -> Vec<String> {
        let property = |extras: &Extras| {
            Some(extras.metadata.as_ref()?.get("properties")?.get(self.config.text("compatibilityGroup")?)?.clone())
        };
        let group = property(&self.merged);
        let versions = subject.into_iter().flat_map(|subject| subject.live().rev());
        let versions = versions.filter(|version| group.is_none() || property(version.schema.extras()) == group);
        let checked = versions.take(if self.config.level().is_transitive() { usize::MAX } else { 1 });
        self.budget
            .limit(checked)
            .map(|version| self.conflicts_with(version))
            .find(|found| !found.is_empty())
            .unwrap_or_default()
    }

    /// The same for one version. The last entries name that version and the level.
    pub fn conflicts_with(&self, version: &Version) -> Vec<String> {
        let level = self.config.level();
        if level == Level::None {
            return Vec::new();
        }
        let mut messages: Vec<_> = match self.image.parse(&version.schema) {
            Ok(old) => {
                let findings = incompatibilities(&self.parsed, &old, level, self.config.policy());
                findings.iter().map(ToString::to_string).collect()
            }
            Err(error) => {
                vec![format!("The earlier version cannot be read. Delete it, or set the level NONE. {error}")]
            }
        };
        if !messages.is_empty() {
            messages.push(format!("{{oldSchemaVersion: {}}}", version.number));
            messages.push(format!("{{compatibility: '{}'}}", level.name()));
        }
        messages
    }
}

/// How close a registered schema must be to count as the same.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Spelling {
    /// Without `normalize`, another order of members or fields makes another schema, as in Confluent's registry.
    Own,
    Any,
}

fn with_sorted_members(json: &str) -> Option<String> {
    if annotations::tree_bytes(json.as_bytes()) > SORTED_BYTES_MAX {
        return None;
    }
    Some(serde_json::from_str::<Value>(json).ok()?.to_string())
}

fn fingerprint(schema: &Schema) -> u32 {
    let mut hasher = DefaultHasher::new();
    schema.identity().hash(&mut hasher);
    hasher.finish() as u32 | 1
}

/// The request's references, which must exist and be readable for the user.
fn resolve_references(
    image: &Image,
    rights: &dyn Rights,
    subject: &str,
    request: &SchemaRequest,
) -> Result<Vec<Reference>> {
    let given = request.references.as_deref().unwrap_or_default();
    let is_import = image.mode(subject) == Mode::Import;
    let resolve = |reference: &Reference| {
        let target = names::qualify(names::split(subject).0, &reference.subject);
        rights.require(Action::Read, &target)?;
        let found = image.subject(&target).and_then(|target| match reference.version {
            -1 => target.latest(),
            number => target.version(number).filter(|version| is_import || !version.is_deleted),
        });
        let version = found.ok_or_else(|| missing_reference(&reference.subject, reference.version))?.number;
        Ok(Reference { version, ..reference.clone() })
    };
    given.iter().map(resolve).collect()
}

fn inherit(given: &Extras, latest: Option<&Extras>, config: &Config) -> Extras {
    let merge = |part: fn(&Extras) -> Option<&Value>, default: &str, overriding: &str| {
        annotations::merge([config.0.get(default), part(given).or(latest.and_then(part)), config.0.get(overriding)])
    };
    Extras {
        references: given.references.clone(),
        metadata: merge(|it| it.metadata.as_ref(), "defaultMetadata", "overrideMetadata"),
        rule_set: merge(|it| it.rule_set.as_ref(), "defaultRuleSet", "overrideRuleSet"),
    }
}
