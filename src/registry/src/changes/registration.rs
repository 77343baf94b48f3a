//! Registers and imports schemas.

use super::{Decider, Decision, not_permitted};
use crate::access::Action;
use crate::candidate::{Candidate, Spelling};
use crate::error::{Error, Result, code};
use crate::image::{Subject, Version};
use crate::names::{self, DEFAULT_CONTEXT};
use crate::records::{Key, Record, SchemaView, version_record};
use crate::request::SchemaRequest;
use crate::settings::Mode;
use crate::stored::{Extras, Guid, SchemaKey, StoredSchema};
use corelog_schema::Strictness;
use serde_json::{Value, json};
use std::sync::Arc;

/// The highest ids of all contexts must fit into one record.
const CONTEXTS_MAX: usize = 1000;

/// Whether the subject has a schema already.
enum Search<'a> {
    Registered(&'a Version),
    New(Box<Candidate<'a>>),
}

impl<'a> Decider<'a> {
    /// The response to a registration that needs no write, which any broker can give.
    pub fn registered(&self, request: &'a SchemaRequest, normalize: bool) -> Result<Option<Value>> {
        let readable = self.subject().map(|it| self.rights.readable_versions(self.image, self.budget, it));
        let Some(readable) = readable.filter(|versions| !versions.is_empty()) else { return Ok(None) };
        match self.search(readable, request, normalize) {
            Ok(Search::Registered(version)) => self.response(request, version.number, &version.schema).map(Some),
            Err(error) if error.code == code::DENIED => Err(error),
            // The leader may know a reference that this broker does not.
            Ok(Search::New(_)) | Err(_) => Ok(None),
        }
    }

    pub(super) fn register(&self, request: &'a SchemaRequest, normalize: bool) -> Result<Decision> {
        let versions = self.subject().into_iter().flat_map(Subject::versions).collect();
        let candidate = match self.search(versions, request, normalize)? {
            Search::Registered(Version { number, schema, .. }) => {
                let response = self.response(request, *number, schema)?;
                return Ok(Decision { records: Vec::new(), response, details: Value::Null });
            }
            Search::New(candidate) => candidate,
        };
        names::check_subject(self.scope)?;
        self.require_writable()?;
        let (number, schema) = match (self.image.mode(self.scope), self.given_id(request)) {
            (Mode::Import, Some(id)) => self.import(&candidate, id, request)?,
            (Mode::Import, None) => {
                return Err(not_permitted(format!(
                    "Subject '{}' is in import mode: the request needs an id.",
                    self.scope
                )));
            }
            (_, Some(_)) => {
                return Err(not_permitted(format!(
                    "Subject '{}' is not in import mode: leave out the id.",
                    self.scope
                )));
            }
            (_, None) => self.evolve(&candidate, request)?,
        };
        self.require_room(schema.bytes())?;

        let (context, mut records) = (self.context(), Vec::from_iter(self.highest_ids_record()?));
        if context != DEFAULT_CONTEXT && self.image.context(context).is_none_or(|it| !it.is_declared) {
            records.push(Key::Context(context.to_owned()).with(&json!({ "tenant": "default", "context": context })));
        }
        records.push(version_record(self.scope, number, &schema, false));
        let details = json!({ "version": number, "id": schema.id() });
        Ok(Decision { records, response: self.response(request, number, &schema)?, details })
    }

    /// At the limit, a new context takes the place of a deleted one.
    fn highest_ids_record(&self) -> Result<Option<Record>> {
        let is_new = self.context() != DEFAULT_CONTEXT && self.image.context(self.context()).is_none();
        if !is_new || self.image.context_count() < CONTEXTS_MAX {
            return Ok(self.image.highest_ids_record(false));
        }
        self.image.forget_context_record().map(Some).ok_or_else(|| {
            let remedy = "Delete the subjects of one permanently, and then the context with DELETE /contexts/NAME.";
            Error::new(code::TOO_LARGE, format!("The registry may have at most {CONTEXTS_MAX} contexts. {remedy}"))
        })
    }

    fn subject(&self) -> Option<&'a Subject> {
        self.image.subject(self.scope)
    }

    fn context(&self) -> &'a str {
        names::split(self.scope).0
    }

    /// Clients send -1 or 0 for none. Only an import can mean 0.
    fn given_id(&self, request: &SchemaRequest) -> Option<i32> {
        request.id.filter(|id| *id > 0 || (*id == 0 && self.image.mode(self.scope) == Mode::Import))
    }

    fn search(
        &self,
        mut versions: Vec<&'a Version>,
        request: &'a SchemaRequest,
        normalize: bool,
    ) -> Result<Search<'a>> {
        let (latest, is_import) =
            (self.subject().and_then(Subject::latest), self.image.mode(self.scope) == Mode::Import);
        request.check_tags(latest)?;
        // The version -1 asks for the schema to be the latest, even if an earlier version has it.
        let latest_number = latest.filter(|_| request.version == Some(-1) && !is_import).map(|it| it.number);
        let (id, number) = (self.given_id(request), given_version(request).or(latest_number));
        versions.retain(|it| {
            !it.is_deleted && id.is_none_or(|id| id == it.schema.id()) && number.is_none_or(|n| n == it.number)
        });
        // A version from before the config's metadata and rules does not count.
        let must_merge = !is_import && self.image.config(self.scope).annotates();
        if !must_merge && let Some(version) = request.find_repeated(self.budget, &versions) {
            return Ok(Search::Registered(version));
        }
        let candidate = Candidate::new(self.image, self.rights, self.budget, self.scope, request, normalize)?;
        let found = match must_merge {
            true => candidate.find_merged(&versions, Spelling::Own),
            false => candidate.find_annotated(&versions, Spelling::Own),
        };
        Ok(found.map_or_else(|| Search::New(Box::new(candidate)), Search::Registered))
    }

    fn next_number(&self) -> Result<i32> {
        let last = self.subject().and_then(|subject| subject.versions().next_back()).map_or(0, |it| it.number);
        last.checked_add(1)
            .ok_or_else(|| not_permitted(format!("Subject '{}' has no version numbers left.", self.scope)))
    }

    fn evolve(&self, candidate: &Candidate<'_>, request: &SchemaRequest) -> Result<(i32, Arc<StoredSchema>)> {
        candidate.validate()?;
        let number = self.next_number()?;
        if given_version(request).is_some_and(|given| given != number) {
            return Err(Error::invalid_schema(format!("the next version is {number}; another needs the mode IMPORT")));
        }
        let conflicts = candidate.conflicts_with_subject(self.subject());
        if !conflicts.is_empty() {
            let (subject, details) = (self.scope, conflicts.join(", "));
            let message = format!(
                "Schema being registered is incompatible with an earlier schema for subject \"{subject}\", details: [{details}]"
            );
            return Err(Error::new(code::INCOMPATIBLE, message));
        }
        let is_numbered = request.version.is_some_and(|it| it != 0) || candidate.merged.version_property().is_some();
        let extras =
            if is_numbered { &candidate.merged.with_version_property(Some(number)) } else { &candidate.merged };
        let deleted = self.subject().into_iter().flat_map(Subject::versions).filter(|version| version.is_deleted);
        let deleted = candidate.find(deleted, Spelling::Own, |it| it.schema.extras().has_annotations_of(extras));
        if let Some(schema) = deleted.map(|version| &version.schema).or_else(|| candidate.find_in_context(extras)) {
            return Ok((number, schema.clone()));
        }
        let id = self.image.context(self.context()).map(|context| context.to_owned()).unwrap_or_default().next_id(
            self.epoch,
            self.is_recovered,
            self.now,
        );
        let id = id.ok_or_else(|| not_permitted(format!("The context '{}' has no ids left.", self.context())))?;
        Ok((number, new_schema(id, candidate, candidate.text(), extras, None)))
    }

    fn import(&self, candidate: &Candidate<'_>, id: i32, request: &SchemaRequest) -> Result<(i32, Arc<StoredSchema>)> {
        let number = given_version(request).map_or_else(|| self.next_number(), Ok)?;
        if let Some(other) = self.subject().and_then(|it| it.version(number)).filter(|it| it.schema.id() != id) {
            let (subject, other) = (self.scope, other.schema.id());
            return Err(not_permitted(format!("Version {number} of subject '{subject}' exists, with the id {other}.")));
        }
        match self.image.schema(self.context(), id) {
            None => {
                // Ids belong to the whole context: this one may be its last, or that of another user's deleted schema.
                self.rights.require(Action::ChangeSettings, &names::qualify(self.context(), ""))?;
                let guid = request.guid.as_deref().map(|guid| self.imported_guid(candidate, guid)).transpose()?;
                Ok((number, new_schema(id, candidate, candidate.imported_text(), &candidate.given, guid)))
            }
            Some(old) if candidate.is(old) && old.extras().has_annotations_of(&candidate.given) => {
                Ok((number, old.clone()))
            }
            Some(_) => {
                Err(not_permitted(format!("Overwrite new schema with id {id} is not permitted: another has it.")))
            }
        }
    }

    fn imported_guid(&self, candidate: &Candidate<'_>, text: &str) -> Result<Guid> {
        let guid = Guid::parse(text).ok_or_else(|| Error::invalid_schema("its guid is not a UUID"))?;
        let is_same = |it: &StoredSchema| {
            it.text() == candidate.imported_text()
                && it.references() == candidate.given.references
                && it.extras().has_annotations_of(&candidate.given)
        };
        match self.image.schema_by_guid(&guid) {
            Some(other) if !is_same(other) && guid != candidate.given.guid(candidate.imported_text()) => {
                Err(not_permitted(format!("Another schema has the guid {guid}.")))
            }
            _ => Ok(guid),
        }
    }

    /// A client learns the metadata and rules that its schema has inherited from this response.
    fn response(&self, request: &SchemaRequest, number: i32, schema: &StoredSchema) -> Result<Value> {
        let is_whole = schema.metadata().is_some() || schema.rule_set().is_some() || request.response_format.is_some();
        let mut response =
            if is_whole { json!(SchemaView::of_schema(schema)) } else { json!({ "guid": schema.guid() }) };
        if let Some(format) = &request.response_format {
            schema.check_format(format)?;
            let references = self.image.resolve(self.context(), schema.references())?;
            let parsed =
                self.image.parse_text(self.budget, schema.format, schema.text(), &references, Strictness::Lenient)?;
            response["schema"] = parsed.formatted(format).as_deref().unwrap_or(schema.text()).into();
        }
        response["id"] = schema.id().into();
        response["version"] = number.into();
        Ok(response)
    }
}

fn given_version(request: &SchemaRequest) -> Option<i32> {
    request.version.filter(|number| *number > 0)
}

/// Only for its record: the image makes its own from that.
fn new_schema(
    id: i32,
    candidate: &Candidate<'_>,
    text: &str,
    extras: &Extras,
    guid: Option<Guid>,
) -> Arc<StoredSchema> {
    let key = SchemaKey { context: 0, id };
    Arc::new(StoredSchema::new(key, candidate.parsed.format(), text.to_owned(), extras.clone(), guid))
}
