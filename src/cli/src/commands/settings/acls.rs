//! `corelog acls` (`org.apache.kafka.tools.AclCommand`).

mod arguments;

use crate::client::acls::{ANY, Acls, Entry, MATCH, Resource};
use crate::client::{ClientError, Cluster};
use crate::commands::connect::principals;
use crate::commands::print::{json, separated, text};
use crate::commands::{Streams, Style, Tool, ToolError};
use arguments::Arguments;
use clap::{Args, FromArgMatches};
use corelog_protocol::json::Json;
use corelog_security::acl::{Operation, PatternType, Permission, ResourceType};
use std::collections::BTreeSet;
use std::io::{self, BufRead, Read, Write};

pub const TOOL: Tool = Tool {
    name: "acls",
    script: "kafka-acls.sh",
    about: "Lists, adds and removes ACLs",
    style: Style::Kafka,
    arguments: |command| Arguments::augment_args(command),
    run: |matches, streams| run(&Arguments::from_arg_matches(matches)?, streams),
};

const UNKNOWN: &str = "UNKNOWN";
const CONFIRMATION_BYTES_MAX: u64 = 1024;

fn run(arguments: &Arguments, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    let is_json = arguments.connect.json();
    arguments.check()?;
    let done = arguments.connect.cluster("adminclient-1").and_then(|mut cluster| {
        let mut discarded = io::sink();
        let out: &mut dyn Write = if is_json { &mut discarded } else { &mut *streams.out };
        if arguments.add {
            add(&mut cluster, arguments.acls()?, out)
        } else if arguments.remove {
            remove(&mut cluster, arguments, if is_json { &mut *streams.err } else { out })
        } else {
            list(&mut cluster, arguments, out)
        }
    });
    match done {
        Ok(acls) if is_json => Ok(json(streams, &to_json(&acls))?),
        Err(ToolError::Failed(why)) if !is_json => {
            streams.print_failure(format_args!("Error while executing ACL command: {why}"))?;
            Err(ToolError::Told)
        }
        done => done.map(drop),
    }
}

fn failed(error: ClientError) -> ToolError {
    ToolError::Failed(error.with_exception())
}

/// Returns the ACLs that are new.
fn add(cluster: &mut Cluster, mut acls: Acls, out: &mut dyn Write) -> Result<Acls, ToolError> {
    for (resource, entries) in &mut acls {
        let pattern = resource_text(resource);
        for existing in cluster.describe_acls(Some(resource)).map_err(failed)?.values().flatten() {
            if entries.remove(existing) {
                writeln!(out, "Acl (pattern={pattern}, entry={}) already exists.", entry_text(existing))?;
            }
        }
        if !entries.is_empty() {
            writeln!(out, "Adding ACLs for resource `{pattern}`: \n {}\n", entry_lines(entries))?;
            cluster.create_acls(resource, entries).map_err(failed)?;
        }
    }
    Ok(acls)
}

/// Returns the ACLs that were removed.
fn remove(cluster: &mut Cluster, arguments: &Arguments, prompts: &mut dyn Write) -> Result<Acls, ToolError> {
    let mut removed = Acls::new();
    for (filter, entries) in &arguments.acls()? {
        let (action, selected) = match entries.is_empty() {
            true => ("delete all ACLs for".to_owned(), vec![None]),
            false => (format!("remove ACLs: \n {}\n from", entry_lines(entries)), entries.iter().map(Some).collect()),
        };
        let question = format!("Are you sure you want to {action} resource filter `{}`? (y/n)", resource_text(filter));
        if arguments.force || confirm(&question, prompts)? {
            removed.extend(cluster.delete_acls(filter, &selected).map_err(failed)?);
        }
    }
    Ok(removed)
}

fn confirm(question: &str, prompts: &mut dyn Write) -> Result<bool, ToolError> {
    writeln!(prompts, "{question}")?;
    prompts.flush()?;
    let mut line = String::new();
    match io::stdin().lock().take(CONFIRMATION_BYTES_MAX).read_line(&mut line) {
        Ok(1..) => Ok(line.trim().eq_ignore_ascii_case("y")),
        Ok(0) | Err(_) => Err(ToolError::Failed("no answer on standard input; --force removes without asking".into())),
    }
}

fn list(cluster: &mut Cluster, arguments: &Arguments, out: &mut dyn Write) -> Result<Acls, ToolError> {
    let wanted: BTreeSet<String> = principals(&arguments.principal)?.iter().map(ToString::to_string).collect();
    let filters = arguments.resources();
    let mut acls = if filters.is_empty() { cluster.describe_acls(None).map_err(failed)? } else { Acls::new() };
    for filter in &filters {
        acls.extend(cluster.describe_acls(Some(filter)).map_err(failed)?);
    }
    if wanted.is_empty() {
        print(&acls, out)?;
        return Ok(acls);
    }
    for principal in &wanted {
        writeln!(out, "ACLs for principal `{principal}`")?;
        print(&select(&acls, |entry| entry.principal == *principal), out)?;
    }
    Ok(select(&acls, |entry| wanted.contains(&entry.principal)))
}

fn select(acls: &Acls, keep: impl Fn(&&Entry) -> bool) -> Acls {
    acls.iter().map(|(resource, entries)| (resource.clone(), entries.iter().filter(&keep).cloned().collect())).collect()
}

fn print(acls: &Acls, out: &mut dyn Write) -> io::Result<()> {
    for (resource, entries) in acls.iter().filter(|(_, entries)| !entries.is_empty()) {
        writeln!(out, "Current ACLs for resource `{}`:\n{}\n", resource_text(resource), entry_lines(entries))?;
    }
    Ok(())
}

fn pattern_type_name(code: i8) -> &'static str {
    match code {
        ANY => "ANY",
        MATCH => "MATCH",
        _ => PatternType::from_code(code).map_or(UNKNOWN, PatternType::name),
    }
}

fn resource_fields(resource: &Resource) -> [(&'static str, &str); 3] {
    [
        ("resourceType", ResourceType::from_code(resource.resource_type).map_or(UNKNOWN, ResourceType::name)),
        ("name", &resource.name),
        ("patternType", pattern_type_name(resource.pattern_type)),
    ]
}

fn entry_fields(entry: &Entry) -> [(&'static str, &str); 4] {
    [
        ("principal", &entry.principal),
        ("host", &entry.host),
        ("operation", Operation::from_code(entry.operation).map_or(UNKNOWN, Operation::name)),
        ("permissionType", Permission::from_code(entry.permission).map_or(UNKNOWN, Permission::name)),
    ]
}

fn fields_text(fields: &[(&str, &str)]) -> String {
    separated(fields.iter().map(|(key, value)| format!("{key}={value}")), ", ")
}

fn resource_text(resource: &Resource) -> String {
    format!("ResourcePattern({})", fields_text(&resource_fields(resource)))
}

fn entry_text(entry: &Entry) -> String {
    format!("({})", fields_text(&entry_fields(entry)))
}

fn entry_lines(entries: &BTreeSet<Entry>) -> String {
    separated(entries.iter().map(|entry| format!("\t{}", entry_text(entry))), "\n")
}

fn to_json(acls: &Acls) -> Json {
    let mut items = Vec::new();
    for (resource, entries) in acls {
        for entry in entries {
            let fields = resource_fields(resource).into_iter().chain(entry_fields(entry));
            items.push(Json::Object(fields.map(|(key, value)| (key, text(Some(value)))).collect()));
        }
    }
    Json::Array(items)
}
