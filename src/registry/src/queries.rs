//! The requests that only read, answered as Confluent's registry does (pure).

use crate::access::{Action, Rights};
use crate::budget::Budget;
use crate::candidate::{Candidate, SchemaRequest, Spelling};
use crate::error::{Error, Result, code};
use crate::image::{Image, Subject, Version, VersionNumber};
use crate::names::{self, DEFAULT_CONTEXT};
use crate::records::{SchemaView, to_json};
use crate::settings::LEVEL;
use crate::stored::{Guid, StoredSchema};
use serde::Serialize;
use serde_json::json;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

const SCHEMAS_PER_PAGE_MAX: usize = 1000;
const LIST_BYTES_MAX: usize = 32 << 20;
/// A look-up by id is answered on the core if the schema is so small, and one of its first subjects readable.
const QUICK_BYTES_MAX: usize = 64 << 10;
const QUICK_SUBJECTS_MAX: usize = 8;

/// What is asked for. Subjects and scopes are qualified.
#[derive(Clone, Debug)]
pub enum Query {
    Contexts,
    Subjects {
        prefix: String,
    },
    Schemas {
        prefix: String,
        latest_only: bool,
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
        let mut users = self.image.users(schema).take(QUICK_SUBJECTS_MAX);
        let is_cheap = self.options.format.is_none() && schema.bytes() <= QUICK_BYTES_MAX;
        (is_cheap && users.any(|(subject, _)| self.may_read(subject))).then(|| to_json(&SchemaView::of_schema(schema)))
    }

    /// The response's body.
    pub fn answer(&self, query: &Query) -> Result<Vec<u8>> {
        match query {
            Query::Contexts => self.contexts(),
            Query::Subjects { prefix } => {
                let shown = self.subjects(prefix).filter(|it| self.options.shown.admits(it.latest().is_none()));
                self.page(shown.map(|subject| &*subject.name), usize::MAX)
            }
            Query::Schemas { prefix, latest_only } => self.schemas(prefix, *latest_only),
            Query::Versions { subject } => {
                let subject = self.image.require_subject(&self.readable(subject)?, self.with_deleted())?;
                self.page(self.shown(subject).map(|version| version.number), usize::MAX)
            }
            Query::Version { subject, number, part } => {
                let (subject, version) = self.version(subject, *number)?;
                self.describe_version(subject, version, *part)
            }
            Query::ReferencedBy { subject, number } => {
                let (subject, version) = self.image.require_version(&self.readable(subject)?, *number, true)?;
                let referrers = self.image.referrers(subject, version.number);
                let shown =
                    referrers.filter(|it| self.image.is_live(it) && self.rights.may_read_schema(self.image, it));
                self.page(shown.map(|schema| schema.id()), usize::MAX)
            }
            Query::WithMetadata { subject, properties } => self.with_metadata(subject, properties),
            Query::ById { id, scope, part } => {
                let of_subject = (!scope.starts_with(":.")).then(|| self.image.schema_of_subject(*id, scope)).flatten();
                let schema = of_subject.or_else(|| self.image.schema(names::split(scope).0, *id));
                self.describe_schema(schema.into_iter(), id, *part)
            }
            Query::ByGuid { guid, part } => self.describe_schema(self.image.schemas_with_guid(*guid), guid, *part),
            Query::Lookup { subject, request } => {
                let (subject, version) =
                    self.in_any_context(&self.readable(subject)?, |it| self.lookup(it, request))?;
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

    fn contexts(&self) -> Result<Vec<u8>> {
        let mut contexts = BTreeSet::from([DEFAULT_CONTEXT]);
        contexts.extend(self.subjects(":*:").map(|subject| names::split(&subject.name).0));
        if self.rights.may(Action::Read, "") {
            contexts.extend(self.image.contexts().filter(|(_, context)| context.is_declared).map(|(name, _)| name));
        }
        self.page(contexts.into_iter(), usize::MAX)
    }

    fn schemas(&self, prefix: &str, latest_only: bool) -> Result<Vec<u8>> {
        let versions = self.subjects(prefix).flat_map(|subject| {
            let skipped = if latest_only { self.shown(subject).count().saturating_sub(1) } else { 0 };
            self.shown(subject).skip(skipped).map(move |version| view(subject, version))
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

    /// Whoever may read a schema may also read the versions that it refers to.
    fn version(&self, name: &str, number: VersionNumber) -> Result<(&'a Subject, &'a Version)> {
        let name = self.image.resolve_alias(name);
        let found = self.in_any_context(&name, |name| self.image.require_version(name, number, self.with_deleted()));
        let is_needed = |(subject, version): &(&Subject, &Version)| {
            self.rights.may_read_referrer(self.image, subject, version.number)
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
        let versions: Vec<_> = self.shown(subject).collect();
        if let Some(version) = self.budget.limit(versions.iter().rev()).find(|version| request.repeats(&version.schema))
        {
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
        match (&candidate.flaw, version) {
            (Some(flaw), _) => Err(flaw.clone()),
            (None, Some(version)) => Ok(candidate.conflicts_with(version)),
            (None, None) => Ok(candidate.conflicts_with_subject(subject)),
        }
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
        let Some(format) = &self.options.format else { return Ok(schema.text().into()) };
        Ok(self.image.parse(schema)?.formatted(format).map_or(schema.text().into(), Cow::Owned))
    }

    fn describe_version(&self, subject: &Subject, version: &Version, part: Part) -> Result<Vec<u8>> {
        let text = self.text(&version.schema)?;
        Ok(match part {
            Part::Text => text.into_owned().into_bytes(),
            _ => to_json(&view(subject, version).with_text(&text)),
        })
    }

    /// Of the first of `schemas` that the user may read.
    fn describe_schema(
        &self,
        schemas: impl Iterator<Item = &'a Arc<StoredSchema>>,
        name: impl std::fmt::Display,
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
                let mut view = SchemaView::of_schema(schema);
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

fn view<'a>(subject: &'a Subject, version: &'a Version) -> SchemaView<'a> {
    let mut view = SchemaView::of_version(&subject.name, version.number, &version.schema);
    view.deleted = version.is_deleted.then_some(true);
    view
}
