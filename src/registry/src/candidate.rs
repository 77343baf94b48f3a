//! The schema of a request: parsed, found among a subject's versions, and checked against them (pure).

use crate::access::{Action, Rights};
use crate::annotations::{self, checked_metadata, checked_rule_set};
use crate::budget::Budget;
use crate::error::{Error, Result, code};
use crate::image::{Image, Subject, Version, missing_reference};
use crate::names;
use crate::request::SchemaRequest;
use crate::settings::{Config, Mode};
use crate::stored::{Extras, Reference, StoredSchema};
use corelog_schema::{Format, Level, Schema, Strictness, counted_incompatibilities};
use serde_json::Value;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A missed look-up is compared with so many of the newest versions.
const VERSIONS_DIFFED_MAX: usize = 10;
/// A schema whose JSON takes more memory is not looked up with sorted members.
const SORTED_BYTES_MAX: usize = 16 << 20;

/// See the module.
pub(crate) struct Candidate<'a> {
    image: &'a Image,
    budget: &'a Budget,
    request: &'a SchemaRequest,
    context: &'a str,
    pub config: Config,
    pub parsed: Schema,
    /// Why it may be looked up, but not registered.
    flaw: Option<Error>,
    latest: Option<&'a StoredSchema>,
    normalizes: bool,
    /// As in the request, with numbers for `latest`.
    pub given: Extras,
    /// With what it inherits from the latest version and the config.
    pub merged: Extras,
}

impl<'a> Candidate<'a> {
    /// A request with only metadata, rules or a version stands for the latest version's schema.
    pub fn new(
        image: &'a Image,
        rights: &dyn Rights,
        budget: &'a Budget,
        subject: &'a str,
        request: &'a SchemaRequest,
        normalize: bool,
    ) -> Result<Self> {
        let (context, config) = (names::split(subject).0, image.config(subject));
        let normalizes = normalize || config.flag("normalize") == Some(true);
        let latest = image.subject(subject).and_then(Subject::latest).map(|version| &*version.schema);
        let (format, text, mut references) =
            match (request.schema.as_deref().filter(|it| !it.trim().is_empty()), latest) {
                (Some(text), _) => {
                    (request.format()?, text, resolve_references(image, rights, budget, subject, request)?)
                }
                (None, Some(latest))
                    if request.metadata.is_some()
                        || request.rule_set.is_some()
                        || request.version.is_some_and(|it| it != 0) =>
                {
                    (latest.format, latest.text(), latest.references().to_vec())
                }
                (None, _) => return Err(Error::invalid_schema("the request has no \"schema\", or an empty one")),
            };
        let closure = image.resolve(context, &references)?;
        let (parsed, flaw) = match image.parse_text(budget, format, text, &closure, Strictness::Strict) {
            Ok(parsed) => (parsed, None),
            Err(error) => {
                let lenient = image.parse_text(budget, format, text, &closure, Strictness::Lenient);
                (lenient.map_err(|_| error.clone())?, Some(error))
            }
        };
        // The order of an imported schema's references is part of its guid.
        if normalizes && image.mode(subject) != Mode::Import {
            references.sort();
            references.dedup();
        }
        let metadata = request.metadata.as_ref().map(checked_metadata).transpose()?;
        let rule_set = request.rule_set.as_ref().map(checked_rule_set).transpose()?;
        let given = Extras { references, metadata, rule_set };
        let merged = inherit(&given, latest.map(StoredSchema::extras), &config);
        Ok(Self { image, budget, request, context, config, parsed, flaw, latest, normalizes, given, merged })
    }

    /// Refuses what may be looked up and imported, but not registered.
    pub fn validate(&self) -> Result<()> {
        let is_on = |name| self.config.flag(name) != Some(false);
        self.given.rule_set.iter().filter(|_| is_on("validateRules")).try_for_each(annotations::validate_rules)?;
        match &self.flaw {
            Some(flaw) if flaw.code == code::TOO_LARGE => Err(flaw.clone()),
            Some(flaw) if is_on("validateNewSchemas") && self.inherited_flaw().as_ref() != Some(flaw) => {
                Err(flaw.clone())
            }
            _ => Ok(()),
        }
    }

    /// Confluent's registry checks less of Protobuf, so a subject that comes from there may keep its flaw.
    fn inherited_flaw(&self) -> Option<Error> {
        let latest = self.latest.filter(|latest| latest.format == Format::Protobuf)?;
        let references = self.image.resolve(self.context, latest.references()).ok()?;
        self.image.parse_text(self.budget, latest.format, latest.text(), &references, Strictness::Strict).err()
    }

    /// What an import stores. Printing a text anew could change the guid by which records name it.
    pub fn imported_text(&self) -> &str {
        let is_kept =
            self.request.guid.is_some() || (self.parsed.format() == Format::Protobuf && !self.is_descriptor());
        self.request.schema.as_deref().filter(|it| is_kept && !it.trim().is_empty()).unwrap_or(self.parsed.text())
    }

    fn is_descriptor(&self) -> bool {
        self.parsed.format() == Format::Protobuf
            && self.request.schema.as_ref().is_some_and(|it| !it.contains([';', '{']))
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
        accepts: impl Fn(&Version) -> bool,
    ) -> Option<&'v Version> {
        let own_steps = self.merged.steps();
        let charged =
            self.budget.limit(versions.rev()).inspect(|it| self.budget.spend(own_steps + it.schema.extras().steps()));
        let possible: Vec<_> = charged.filter(|version| accepts(version)).collect();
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
        let is_given = |it: &Version| it.schema.extras().are_meant_by(&self.given, it.number);
        let own = self.find(versions.iter().copied(), spelling, is_given);
        own.or_else(|| (self.merged != self.given).then(|| self.find_merged(versions, spelling))?)
    }

    /// As [`Self::find`], with the metadata and rules that it would be registered with.
    pub fn find_merged<'v>(&self, versions: &[&'v Version], spelling: Spelling) -> Option<&'v Version> {
        let wanted = self.merged.with_version_property(self.given.version_property().and_then(|it| it.parse().ok()));
        self.find(versions.iter().copied(), spelling, |it| it.schema.extras().are_meant_by(&wanted, it.number))
    }

    /// The schema of any subject of the context that has this content. Karapace keeps a text as it came, or sorted.
    pub fn find_in_context(&self, extras: &Extras) -> Option<&'a Arc<StoredSchema>> {
        let with_text = |text: &str| {
            self.image.schemas_with_guid(extras.guid(text)).find(|stored| {
                self.image.context_of(stored) == self.context
                    && stored.extras().has_annotations_of(extras)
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
        let Ok(other) = self.image.parse_within(self.budget, stored) else { return false };
        if stored.fingerprint.swap(fingerprint(&other), Ordering::Relaxed) == 0 {
            self.budget.note_progress();
        }
        // A text that is sorted, or that another registry printed, does not tell how its author spelled it.
        let lost_spelling = || stored.text() != other.text() || stored.text() == other.normalized();
        other.identity() == self.parsed.identity()
            && (spelling == Spelling::Any || self.normalizes || is_inlined || self.is_descriptor() || lost_spelling())
    }

    /// How it differs from the most similar of the newest versions, as a sentence.
    pub fn nearest_difference(&self, subject: &Subject) -> Option<String> {
        let compare = |version: &Version| {
            let other = self.image.parse_within(self.budget, &version.schema).ok()?;
            let (distance, description) = self.parsed.difference(&other).map_or_else(
                || (0, "the references, metadata or rules differ".to_owned()),
                |difference| (difference.distance, difference.description),
            );
            Some((distance, format!("The nearest is version {}: {description}", version.number)))
        };
        let differences =
            subject.live().rev().take(VERSIONS_DIFFED_MAX).take_while(|_| self.budget.has_steps()).filter_map(compare);
        differences.min_by_key(|(distance, _)| *distance).map(|(_, sentence)| sentence)
    }

    /// What stands against it as the next version of `subject`.
    pub fn conflicts_with_subject(&self, subject: Option<&Subject>) -> Vec<String> {
        let group = self.config.text("compatibilityGroup");
        let is_in_group =
            |it: &&Version| group.is_none_or(|name| it.schema.extras().property(name) == self.merged.property(name));
        let reserved = self.reserved_field_conflicts(self.latest);
        if !reserved.is_empty() {
            return reserved;
        }
        let versions = subject.into_iter().flat_map(|subject| subject.live().rev()).filter(is_in_group);
        let checked = versions.take(if self.config.level().is_transitive() { usize::MAX } else { 1 });
        self.budget
            .limit(checked)
            .map(|version| self.incompatibilities(version))
            .find(|found| !found.is_empty())
            .unwrap_or_default()
    }

    /// The same for one version.
    pub fn conflicts_with(&self, version: &Version) -> Vec<String> {
        [self.reserved_field_conflicts(Some(&version.schema)), self.incompatibilities(version)].concat()
    }

    fn reserved_field_conflicts(&self, previous: Option<&StoredSchema>) -> Vec<String> {
        if self.config.flag("validateFields") != Some(true) {
            return Vec::new();
        }
        let (reserved, fields) = (self.merged.reserved_fields(), self.parsed.field_names());
        let dropped =
            previous.into_iter().flat_map(|it| it.extras().reserved_fields()).find(|it| !reserved.contains(it));
        let dropped =
            dropped.map(|name| format!("The property confluent:reserved must keep the reserved field {name}"));
        let used = fields.iter().find(|name| reserved.contains(name.as_str()));
        dropped.into_iter().chain(used.map(|name| format!("The new schema has the reserved field {name}"))).collect()
    }

    /// The last entries name the version and the level.
    fn incompatibilities(&self, version: &Version) -> Vec<String> {
        let level = self.config.level();
        if level == Level::None {
            return Vec::new();
        }
        let mut messages: Vec<_> = match self.image.parse_within(self.budget, &version.schema) {
            Ok(old) => {
                let findings = self
                    .budget
                    .comparing(|work| counted_incompatibilities(&self.parsed, &old, level, self.config.policy(), work));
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
    budget: &Budget,
    subject: &str,
    request: &SchemaRequest,
) -> Result<Vec<Reference>> {
    let given = request.references.as_deref().unwrap_or_default();
    let is_import = image.mode(subject) == Mode::Import;
    let resolve = |reference: &Reference| {
        let target = names::qualify(names::split(subject).0, &reference.subject);
        let referenced = image.subject(&target);
        let found = referenced.and_then(|target| match reference.version {
            -1 => target.latest(),
            number => target.version(number).filter(|version| is_import || !version.is_deleted),
        });
        if !referenced.zip(found).is_some_and(|(it, found)| rights.may_read_version(image, budget, it, found.number)) {
            rights.require(Action::Read, &target)?;
        }
        let version = found.ok_or_else(|| missing_reference(&reference.subject, reference.version))?.number;
        Ok(Reference { version, ..reference.clone() })
    };
    budget.limit(given.iter()).map(resolve).collect()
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
