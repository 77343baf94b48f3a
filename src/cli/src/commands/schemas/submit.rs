//! `schemas register` and `schemas check`.

use super::{Session, items};
use crate::commands::ToolError;
use crate::registry_client::{Definition, RegistryClient, RegistryError, SchemaReference, encoded};
use clap::Args;
use corelog_schema::{Format, Level, Policy, Strictness, incompatibilities};
use http::Method;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const SUBJECT_NOT_FOUND: u64 = 40401;

#[derive(Debug, Args)]
struct SchemaFile {
    /// The schema
    #[arg(long, value_name = "FILE")]
    file: PathBuf,
    /// AVRO, PROTOBUF or JSON [default: by the ending .avsc, .proto or .json]
    #[arg(long = "type", value_name = "TYPE", value_parser = |name: &str| Format::from_name(name).ok_or("use AVRO, PROTOBUF or JSON"))]
    format: Option<Format>,
    /// A schema that this one uses; may be repeated. Without a version, the latest
    #[arg(long, value_name = "NAME=SUBJECT[:VERSION]", value_parser = reference)]
    reference: Vec<SchemaReference>,
    /// Let the registry normalize the schema
    #[arg(long)]
    normalize: bool,
}

#[derive(Debug, Args)]
pub struct Register {
    /// The subject, such as orders-value for the values of the topic orders
    #[arg(long)]
    subject: String,
    #[command(flatten)]
    schema: SchemaFile,
}

#[derive(Debug, Args)]
pub struct Check {
    #[command(flatten)]
    schema: SchemaFile,
    /// Ask the registry whether the schema may follow this subject's versions
    #[arg(long)]
    subject: Option<String>,
    /// Compare with this version only
    #[arg(long, requires = "subject")]
    version: Option<String>,
    /// Compare with these files, the oldest first, instead of a subject
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with = "subject")]
    against: Vec<PathBuf>,
    /// The compatibility level for --against [default: BACKWARD]
    #[arg(long, requires = "against", value_parser = |name: &str| Level::from_name(name).ok_or("use BACKWARD, FORWARD or FULL, each also with _TRANSITIVE, or NONE"))]
    level: Option<Level>,
    /// JSON Schema's compatibilityPolicy for --against [default: STRICT]
    #[arg(long, requires = "against", value_parser = |name: &str| Policy::from_name(name).ok_or("use STRICT or LENIENT"))]
    policy: Option<Policy>,
}

fn reference(text: &str) -> Result<SchemaReference, &'static str> {
    let (name, target) = text.split_once('=').ok_or("it must be NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let numbered = target.rsplit_once(':').and_then(|(subject, version)| match version {
        "latest" => Some((subject, -1)),
        _ => Some((subject, version.parse().ok()?)),
    });
    let (subject, version) = numbered.unwrap_or((target, -1));
    Ok(SchemaReference { name: name.to_owned(), subject: subject.to_owned(), version })
}

impl SchemaFile {
    fn definition(&self) -> Result<Definition, ToolError> {
        let text = Definition::read_file(&self.file)?;
        let unknown = || ToolError::Usage(format!("{}: give its format with --type", self.file.display()));
        let format = self.format.or_else(|| format_of(&self.file, &text)).ok_or_else(unknown)?;
        Ok(Definition::new(format, text, self.reference.clone()))
    }
}

fn format_of(file: &Path, text: &str) -> Option<Format> {
    // Avro is often saved as .json too.
    let is_avro = |json: Value| json.is_array() || matches!(json["type"].as_str(), Some("record" | "enum" | "fixed"));
    match file.extension()?.to_ascii_lowercase().to_str()? {
        "avsc" => Some(Format::Avro),
        "proto" => Some(Format::Protobuf),
        "json" if serde_json::from_str(text).is_ok_and(is_avro) => Some(Format::Avro),
        "json" => Some(Format::Json),
        _ => None,
    }
}

/// Whether the error is a verdict on the schema, and not a failure to get one.
fn is_verdict(error: &RegistryError) -> bool {
    matches!(error, RegistryError::Refused { status: 409, .. } | RegistryError::Refused { code: 42201 | 42209, .. })
}

impl Register {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), ToolError> {
        let (subject, definition) = (&self.subject, self.schema.definition()?);
        let mut registered = match session.registry.register(subject, &definition, self.schema.normalize) {
            Err(error) if is_verdict(&error) => {
                writeln!(session.streams.err, "{error}")?;
                return Err(ToolError::Exit(1));
            }
            answer => answer?,
        };
        // Older registries answer with the id only.
        if !registered["version"].is_i64() {
            registered = session.registry.look_up(subject, &definition, self.schema.normalize).unwrap_or(registered);
        }
        let (id, version) = (&registered["id"], &registered["version"]);
        session.print(
            &json!({"subject": subject, "version": version, "id": id, "guid": registered["guid"]}),
            format_args!("{} is version {version} of {subject}, with id {id}.\n", self.schema.file.display()),
        )
    }
}

impl Check {
    pub(super) fn run(&self, session: &mut Session<'_, '_>) -> Result<(), ToolError> {
        let definition = self.schema.definition()?;
        let messages = match &self.subject {
            Some(subject) => self.ask_registry(subject, &definition, &mut session.registry)?,
            None => self.compare_files(&definition, &mut session.registry)?,
        };
        let verdict = match (messages.is_empty(), self.subject.is_none() && self.against.is_empty()) {
            (true, true) => "is valid.",
            (true, false) => "is compatible.",
            (false, _) => "is refused:",
        };
        let reasons: String = messages.iter().map(|message| format!("  {message}\n")).collect();
        session
            .print(
                &json!({"compatible": messages.is_empty(), "messages": messages}),
                format_args!("{} {verdict}\n{reasons}", self.schema.file.display()),
            )
            // A closed pipe must not turn a refusal into a success.
            .or_else(|error| if messages.is_empty() { Err(error) } else { Ok(()) })?;
        if messages.is_empty() { Ok(()) } else { Err(ToolError::Exit(1)) }
    }

    fn ask_registry(
        &self,
        subject: &str,
        definition: &Definition,
        registry: &mut RegistryClient,
    ) -> Result<Vec<String>, ToolError> {
        let version = self.version.as_deref().map(|version| format!("/{}", encoded(version))).unwrap_or_default();
        let normalize = if self.schema.normalize { "&normalize=true" } else { "" };
        let path = format!("/compatibility/subjects/{}/versions{version}?verbose=true{normalize}", encoded(subject));
        let answer = match registry.call(Method::POST, &path, Some(&definition.to_json())) {
            Err(error) if is_verdict(&error) => return Ok(vec![error.to_string()]),
            Err(RegistryError::Refused { code: SUBJECT_NOT_FOUND, .. }) if self.version.is_none() => {
                return self.compare_files(definition, registry);
            }
            answer => answer?,
        };
        let messages: Vec<String> =
            items(&answer["messages"]).iter().filter_map(Value::as_str).map(str::to_owned).collect();
        match answer["is_compatible"].as_bool() {
            Some(true) => Ok(Vec::new()),
            Some(false) if messages.is_empty() => Ok(vec!["The registry gives no reason".to_owned()]),
            Some(false) => Ok(messages),
            None => Err(ToolError::Failed("The registry's answer has no verdict".to_owned())),
        }
    }

    /// The registry is asked only for references.
    fn compare_files(&self, definition: &Definition, registry: &mut RegistryClient) -> Result<Vec<String>, ToolError> {
        let subject = self.subject.as_deref().unwrap_or_default();
        let new = match registry.parse(subject, definition, Strictness::Strict)? {
            Ok(schema) => schema,
            Err(error) => return Ok(vec![format!("Invalid {} schema: {error}", definition.format)]),
        };
        let (level, mut messages) = (self.level.unwrap_or_default(), Vec::new());
        for file in self.against.iter().rev().take(if level.is_transitive() { usize::MAX } else { 1 }) {
            let old = Definition { text: Definition::read_file(file)?, ..definition.clone() };
            let old = registry.parse(subject, &old, Strictness::Lenient)?;
            let old = old.map_err(|error| ToolError::Failed(format!("{}: {error}", file.display())))?;
            messages.extend(
                incompatibilities(&new, &old, level, self.policy.unwrap_or_default()).iter().map(|it| {
                    format!("{}: {} at {}: {}. {}.", file.display(), it.rule, it.path, it.problem, it.remedy)
                }),
            );
        }
        Ok(messages)
    }
}
