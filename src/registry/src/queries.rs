//! The requests that only read, answered as Confluent's registry does (pure).

use crate::access::{Action, Rights};
use crate::annotations;
use crate::budget::Budget;
use crate::candidate::{Candidate, Spelling};
use crate::error::{Error, Result, code};
use crate::image::{Image, Subject, Version, VersionNumber};
use crate::names::{self, DEFAULT_CONTEXT};
use crate::records::{SchemaView, to_json};
use crate::request::SchemaRequest;
use crate::settings::LEVEL;
use crate::stored::{Guid, StoredSchema};
use serde::Serialize;
use serde_json::json;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const SCHEMAS_PER_PAGE_MAX: usize = 1000;
const LIST_BYTES_MAX: usize = 32 << 20;
/// A look-up by id is answered on the core if the schema is so small, and one of its first subjects readable.
const QUICK_BYTES_MAX: usize = 64 << 10;
const QUICK_SUBJECTS_MAX: usize = 8;

/// What is asked for. Subjects and scopes are qualified.
#[derive(Clone, Debug)]
pub enum Query {
    Contexts {
        prefix: String,
    },
    Subjects {
        prefix: String,
    },
    Schemas {
        prefix: String,
        latest_only: bool,
        /// Adds the subjects that aliases with this prefix stand for, and names those aliases.
        with_aliases: bool,
        rule_type: Option<String>,
    },
    Versions {
        subject: String,
    },
    Version {
        subject: String,
        number: VersionNumber,
        part: Part,
    },
    ReferencedBy {
        subject: String,
        number: VersionNumber,
    },
    /// The newest version with all these properties in its metadata.
    WithMetadata {
        subject: String,
        properties: Vec<(String, String)>,
    },
    /// `scope` is a subject or a context, and decides in which context the id is looked up.
    ById {
        id: i32,
        scope: String,
        part: Part,
    },
    ByGuid {
        guid: Guid,
        part: Part,
    },
    Lookup {
        subject: String,
        request: SchemaRequest,
    },
    /// Without a number, against the versions that a registration would be checked against.
    Compatibility {
        subject: String,
        number: Option<VersionNumber>,
        request: SchemaRequest,
        verbose: bool,
    },
    Config {
        scope: String,
        inherits: bool,
    },
    Mode {
        scope: String,
        inherits: bool,
    },
}

/// What is returned of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    Whole,
    /// With the highest id of its context.
    WithMaxId,
    Text,
    Subjects,
    Versions,
    /// Its id in each context.
    Ids,
}

/// The parameters `deleted` and `deletedOnly`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shown {
    #[default]
    Live,
    All,
    Deleted,
}

impl Shown {
    fn admits(self, is_deleted: bool) -> bool {
        self == Self::All || is_deleted == (self == Self::Deleted)
    }
}

/// The parameters that many queries have.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub shown: Shown,
    pub offset: usize,
    pub limit: Option<usize>,
    pub format: Option<String>,
    pub normalize: bool,
    /// `deletedAsNegative`
    pub negates_deleted: bool,
    /// `referenceFormat`: whether references name their context. Without it they are as they were registered.
    pub qualifies_references: bool,
    /// `findTags`
    pub finds_tags: bool,
}

/// Answers the queries of one user from one image.
pub(crate) struct Reader<'a> {
    pub image: &'a Image,
    pub rights: &'a dyn Rights,
    pub budget: &'a Budget,
    pub options: &'a Options,
}

impl<'a> Reader<'a> {
    /// The answer to a look-up by id or guid, if it is cheap and a newer image would give the same.
    pub fn quick_answer(&self, query: &Query) -> Option<Vec<u8>> {
        let schema = match query {
            Query::ById { id, scope, part: Part::Whole } if names::is_subject(scope) && !scope.starts_with(":.") => {
                self.image
                    .schema(DEFAULT_CONTEXT, *id)
                    .filter(|it| self.image.versions_with(it, scope).next().is_some())
            }
            Query::ById { id, scope, part: Part::Whole } => self.image.schema(names::split(scope).0, *id),
            Query::ByGuid { guid, part: Part::Whole } => self.image.schema_by_guid(guid),
            _ => None,
        }?;
        if self.options.format.is_some() || self.options.finds_tags || schema.bytes() > QUICK_BYTES_MAX {
            return None;
        }
        let scope = if let Query::ById { scope, .. } = query { scope.as_str() } else { "" };
        self.view_by_id(schema, scope, QUICK_SUBJECTS_MAX).map(|view| to_json(&view))
    }

    /// Java's deserializers resolve references in the context of the subject that this names. That is `scope` if it has
    /// the schema, or else the first of `subjects_max` that the user may read.
    fn view_by_id(&self, schema: &StoredSchema, scope: &str, subjects_max: usize) -> Option<SchemaView<'a>> {
        let asked = self.image.subject(&names::qualify(self.image.context_of(schema), scope));
        let others = self.image.users(schema).map(|(subject, _)| subject).take(subjects_max);
        asked.into_iter().chain(others).filter(|subject| self.may_read(subject)).find_map(|subject| {
            let version = self.image.versions_with(schema, &subject.name).max_by_key(|it| !it.is_deleted)?;
            let mut view = self.view(subject, version);
            (view.id, view.schema_type, view.deleted) = (None, Some(schema.schema_type()), Some(version.is_deleted));
            Some(view)
        })
    }

    fn view<'v>(&self, subject: &'v Subject, version: &'v Version) -> SchemaView<'v> {
        let mut view = SchemaView::of_version(&subject.name, version.number, &version.schema);
        view.deleted = version.is_deleted.then_some(true);
        if self.options.qualifies_references {
            for reference in view.references.to_mut().iter_mut().filter(|it| !it.subject.starts_with(":.")) {
                reference.subject = names::qualify(names::split(&subject.name).0, &reference.subject);
            }
        }
        view
    }

    /// The response's body.
    pub fn answer(&self, query: &Query) -> Result<Vec<u8>> {
        match query {
            Query::Contexts { prefix } => self.contexts(prefix),
            Query::Subjects { prefix } => {
                let shown = self.subjects(prefix).filter(|it| self.options.shown.admits(it.latest().is_none()));
                self.page(shown.map(|subject| &*subject.name), usize::MAX)
            }
            Query::Schemas { prefix, latest_only, with_aliases, rule_type } => {
                self.schemas(prefix, *latest_only, *with_aliases, rule_type.as_deref())
            }
            Query::Versions { subject } => {
                let subject = self.image.require_subject(&self.readable(subject)?, self.with_deleted())?;
                let sign = |it: &Version| if it.is_deleted && self.options.negates_deleted { -1 } else { 1 };
                self.page(self.shown(subject).map(|it| sign(it) * i64::from(it.number)), usize::MAX)
            }
            Query::Version { subject, number, part } => {
                let (subject, version) = self.version(subject, *number)?;
                self.describe_version(subject, version, *part)
            }
            Query::ReferencedBy { subject, number } => {
                let (subject, version) = self.image.require_version(&self.readable(subject)?, *number, true)?;
                let referrers = self.image.referrers(subject, version.number);
                let referrers = referrers.filter(|it| self.with_deleted() || self.image.is_live(it));
                let shown = referrers.filter(|it| self.rights.may_read_schema(self.image, it));
                self.page(shown.map(|schema| schema.id()), usize::MAX)
            }
            Query::WithMetadata { subject, properties } => self.with_metadata(subject, properties),
            Query::ById { id, scope, part } => {
                let of_subject = (!scope.starts_with(":.")).then(|| self.image.schema_of_subject(*id, scope)).flatten();
                let schema = of_subject.or_else(|| self.image.schema(names::split(scope).0, *id));
                self.describe_schema(schema.into_iter(), id, scope, *part)
            }
            Query::ByGuid { guid, part } => self.describe_schema(self.image.schemas_with_guid(*guid), guid, "", *part),
            Query::Lookup { subject, request } => {
                let (subject, version) = self.find_readable(subject, |it| self.lookup(it, request))?;
                self.describe_version(subject, version, Part::Whole)
            }
            Query::Compatibility { subject, number, request, verbose } => {
                let messages = match self.conflicts(&self.readable(subject)?, *number, request) {
                    Err(error) if *verbose && error.code == code::INVALID_SCHEMA => vec![error.message],
                    other => other?,
                };
                let is_compatible = messages.is_empty();
                Ok(to_json(&match verbose {
                    true => json!({ "is_compatible": is_compatible, "messages": messages }),
                    false => json!({ "is_compatible": is_compatible }),
                }))
            }
            Query::Config { scope, inherits } => self.config(scope, *inherits),
            Query::Mode { scope, inherits } => {
                self.rights.require(Action::ReadSettings, scope)?;
                let mode = if *inherits { Some(self.image.mode(scope)) } else { self.image.own_mode(scope) };
                let message = || format!("Subject '{scope}' does not have subject-level mode configured");
                Ok(to_json(&json!({ "mode": mode.ok_or_else(|| Error::new(code::MODE_NOT_FOUND, message()))?.name() })))
            }
        }
    }

    fn with_deleted(&self) -> bool {
        self.options.shown != Shown::Live
    }

    fn may_read(&self, subject: &Subject) -> bool {
        self.rights.may(Action::Read, &subject.name)
    }

    /// The subject that `name` stands for.
    fn readable(&self, name: &str) -> Result<String> {
        let target = self.image.resolve_alias(name);
        self.rights.require(Action::Read, &target).map(|()| target)
    }

    fn subjects(&self, prefix: &str) -> impl Iterator<Item = &'a Subject> {
        self.image.subjects().filter(move |subject| names::has_prefix(&subject.name, prefix) && self.may_read(subject))
    }

    fn shown(&self, subject: &'a Subject) -> impl DoubleEndedIterator<Item = &'a Version> + use<'a> {
        let shown = self.options.shown;
        subject.versions().filter(move |version| shown.admits(version.is_deleted))
    }

    fn page(&self, items: impl Iterator<Item = impl Serialize>, count_max: usize) -> Result<Vec<u8>> {
        let mut body = vec![b'['];
        for item in items.skip(self.options.offset).take(self.options.limit.unwrap_or(count_max).min(count_max)) {
            body.extend((body.len() > 1).then_some(b','));
            body.extend(to_json(&item));
            if body.len() > LIST_BYTES_MAX {
                let message =
                    format!("The list has more than {LIST_BYTES_MAX} bytes. Ask for a part with offset and limit.");
                return Err(Error::new(code::TOO_LARGE, message));
            }
        }
        body.push(b']');
        Ok(body)
    }

    fn contexts(&self, prefix: &str) -> Result<Vec<u8>> {
        let mut contexts = BTreeSet::from([DEFAULT_CONTEXT]);
        contexts.extend(self.subjects(":*:").map(|subject| names::split(&subject.name).0));
        if self.rights.may(Action::Read, "") {
            contexts.extend(self.image.contexts().filter(|(_, context)| context.is_declared).map(|(name, _)| name));
        }
        self.page(contexts.into_iter().filter(|name| name.starts_with(prefix)), usize::MAX)
    }

    fn schemas(&self, prefix: &str, latest_only: bool, with_aliases: bool, rule_type: Option<&str>) -> Result<Vec<u8>> {
        let mut aliases = BTreeMap::<_, Vec<_>>::new();
        if with_aliases {
            for alias in
                self.image.aliases().filter(|it| names::has_prefix(it, prefix) && self.rights.may(Action::Read, it))
            {
                aliases.entry(self.image.resolve_alias(alias)).or_default().push(alias);
            }
        }
        let has_rule = |version: &&Version| {
            let mut rules = version.schema.rule_set().into_iter().flat_map(annotations::rules);
            rule_type.is_none_or(|wanted| rules.any(|(_, rule)| rule["type"] == wanted))
        };
        let is_listed = |it: &&Subject| names::has_prefix(&it.name, prefix) || aliases.contains_key(&*it.name);
        let versions = self.image.subjects().filter(is_listed).filter(|it| self.may_read(it)).flat_map(|subject| {
            let skipped = if latest_only { self.shown(subject).count().saturating_sub(1) } else { 0 };
            let aliases = aliases.get(&*subject.name).map(Vec::as_slice);
            self.shown(subject).skip(skipped).filter(has_rule).map(move |version| {
                let mut view = self.view(subject, version);
                view.aliases = aliases;
                view
            })
        });
        self.page(versions, SCHEMAS_PER_PAGE_MAX)
    }

    /// After a miss, an unqualified subject is tried in the other contexts. Its ACLs are the same in all.
    fn in_any_context<T>(&self, name: &str, find: impl Fn(&str) -> Result<T>) -> Result<T> {
        match find(name) {
            Err(error) if error.is_miss() && !name.starts_with(":.") => {
                let others = self.image.contexts().filter(|(context, _)| *context != DEFAULT_CONTEXT);
                self.budget
                    .limit(others)
                    .map(|(context, _)| find(&names::qualify(context, name)))
                    .find(Result::is_ok)
                    .unwrap_or(Err(error))
            }
            found => found,
        }
    }

    fn version(&self, name: &str, number: VersionNumber) -> Result<(&'a Subject, &'a Version)> {
        self.find_readable(name, |name| self.image.require_version(name, number, self.with_deleted()))
    }

    /// Whoever may read a schema may also read the versions that it refers to, but learns nothing else of their subjects.
    fn find_readable(
        &self,
        name: &str,
        find: impl Fn(&str) -> Result<(&'a Subject, &'a Version)>,
    ) -> Result<(&'a Subject, &'a Version)> {
        let name = self.image.resolve_alias(name);
        let found = self.in_any_context(&name, find);
        let is_needed = |(subject, version): &(&Subject, &Version)| {
            self.rights.may_read_referrer(self.image, self.budget, subject, version.number)
        };
        if self.rights.may(Action::Read, &name) || found.as_ref().is_ok_and(is_needed) {
            return found;
        }
        Err(self.rights.deny(Action::Read, &name))
    }

    fn with_metadata(&self, name: &str, properties: &[(String, String)]) -> Result<Vec<u8>> {
        let subject = self.image.require_subject(&self.readable(name)?, self.with_deleted())?;
        let has_all = |version: &&Version| {
            let metadata = version.schema.metadata();
            metadata.is_some_and(|it| properties.iter().all(|(key, value)| it["properties"][key] == *value))
        };
        let version =
            self.shown(subject).rfind(has_all).ok_or_else(|| Error::schema_not_found("with this metadata"))?;
        self.describe_version(subject, version, Part::Whole)
    }

    fn lookup(&self, name: &str, request: &SchemaRequest) -> Result<(&'a Subject, &'a Version)> {
        let subject = self.image.require_subject(name, self.with_deleted())?;
        request.check_tags(None)?;
        let mut versions = self.rights.readable_versions(self.image, self.budget, subject);
        versions.retain(|version| self.options.shown.admits(version.is_deleted));
        if versions.is_empty() {
            return Err(Error::new(code::SCHEMA_NOT_FOUND, "Schema not found"));
        }
        if let Some(version) = request.find_repeated(self.budget, &versions) {
            return Ok((subject, version));
        }
        let candidate = Candidate::new(self.image, self.rights, self.budget, name, request, self.options.normalize)?;
        // A serializer does not know the metadata and rules that were added to its schema.
        let is_bare = candidate.given.metadata.is_none() && candidate.given.rule_set.is_none();
        let found = (candidate.find_annotated(&versions, Spelling::Own))
            .or_else(|| candidate.find_annotated(&versions, Spelling::Any))
            .or_else(|| candidate.find(versions.iter().copied(), Spelling::Any, |_| is_bare));
        found.map(|version| (subject, version)).ok_or_else(|| {
            let nearest = candidate.nearest_difference(subject).map(|sentence| format!(". {sentence}"));
            Error::new(code::SCHEMA_NOT_FOUND, format!("Schema not found{}", nearest.unwrap_or_default()))
        })
    }

    fn conflicts(&self, name: &str, number: Option<VersionNumber>, request: &SchemaRequest) -> Result<Vec<String>> {
        let subject = self.image.subject(name);
        let version = match number {
            Some(VersionNumber::Exact(number)) => {
                let live = subject.and_then(|subject| subject.version(number)).filter(|version| !version.is_deleted);
                Some(live.ok_or_else(|| Error::version_not_found(number))?)
            }
            Some(VersionNumber::Latest) => subject.and_then(Subject::latest),
            None => None,
        };
        let candidate = Candidate::new(self.image, self.rights, self.budget, name, request, self.options.normalize)?;
        request.check_tags(None)?;
        candidate.validate()?;
        Ok(version.map_or_else(|| candidate.conflicts_with_subject(subject), |it| candidate.conflicts_with(it)))
    }

    fn config(&self, scope: &str, inherits: bool) -> Result<Vec<u8>> {
        self.rights.require(Action::ReadSettings, scope)?;
        let in_force = self.image.config(scope);
        if inherits {
            return Ok(to_json(&in_force));
        }
        let message = || format!("Subject '{scope}' does not have subject-level compatibility configured");
        let mut own =
            self.image.own_config(scope).ok_or_else(|| Error::new(code::CONFIG_NOT_FOUND, message()))?.clone();
        own.0.insert(LEVEL.to_owned(), in_force.level().name().into());
        Ok(to_json(&own))
    }

    fn text<'s>(&self, schema: &'s Arc<StoredSchema>) -> Result<Cow<'s, str>> {
        if self.options.finds_tags && schema.may_have_tags() {
            return Err(Error::unsupported("findTags", "Read the tags from the schema"));
        }
        let Some(format) = &self.options.format else { return Ok(schema.text().into()) };
        schema.check_format(format)?;
        Ok(self.image.parse(schema)?.formatted(format).map_or(schema.text().into(), Cow::Owned))
    }

    fn describe_version(&self, subject: &Subject, version: &Version, part: Part) -> Result<Vec<u8>> {
        let text = self.text(&version.schema)?;
        Ok(match part {
            Part::Text => text.into_owned().into_bytes(),
            _ => to_json(&self.view(subject, version).with_text(&text)),
        })
    }

    /// Of the first of `schemas` that the user may read.
    fn describe_schema(
        &self,
        schemas: impl Iterator<Item = &'a Arc<StoredSchema>>,
        name: impl std::fmt::Display,
        scope: &str,
        part: Part,
    ) -> Result<Vec<u8>> {
        let (readable, others): (Vec<_>, Vec<_>) = schemas.partition(|it| self.rights.may_read_schema(self.image, it));
        let Some(schema) = readable.first() else {
            let user = others.first().and_then(|schema| self.image.users(schema).next());
            let (subject, _) = user.ok_or_else(|| Error::schema_not_found(&name))?;
            // The subject's name is for the audit log only.
            let message = format!("Reading schema {name} needs the Describe permission on a topic that uses it.");
            return Err(Error { message, ..self.rights.deny(Action::Read, &subject.name) });
        };
        let context = |schema: &StoredSchema| self.image.context_of(schema);
        let is_shown =
            |(subject, it): &(&Subject, &Version)| self.options.shown.admits(it.is_deleted) && self.may_read(subject);
        let users = self.image.users(schema).filter(is_shown);
        match part {
            Part::Whole | Part::WithMaxId => {
                let highest = self.image.context(context(schema)).filter(|_| part == Part::WithMaxId);
                let mut view =
                    self.view_by_id(schema, scope, usize::MAX).ok_or_else(|| Error::schema_not_found(&name))?;
                view.max_id = highest.map(|context| context.highest_id);
                Ok(to_json(&view.with_text(&self.text(schema)?)))
            }
            Part::Text => Ok(self.text(schema)?.into_owned().into_bytes()),
            Part::Subjects => {
                self.page(users.map(|(it, _)| &*it.name).collect::<BTreeSet<_>>().into_iter(), usize::MAX)
            }
            Part::Versions => self
                .page(users.map(|(subject, it)| json!({ "subject": *subject.name, "version": it.number })), usize::MAX),
            Part::Ids => {
                self.page(readable.iter().map(|it| json!({ "context": context(it), "id": it.id() })), usize::MAX)
            }
        }
    }
}
