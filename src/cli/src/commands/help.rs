//! The overview of `corelog --help`, and the answer to a mistyped command.

use super::TOOLS;
use corelog_ring::fs;
use std::path::Path;

const COLUMNS: usize = 120;
/// Of `strsim::jaro_winkler`.
const SIMILARITY_MIN: f64 = 0.8;

/// Each command is in one.
const GROUPS: &[(&str, &str)] = &[
    ("Start here", "profile doctor top status"),
    ("Topics", "topics configs get-offsets delete-records transactions"),
    ("Groups", "consumer-groups share-groups streams-groups groups streams-application-reset"),
    ("Records", "console-producer console-consumer console-share-consumer"),
    (
        "Schemas",
        "schemas avro-console-producer avro-console-consumer protobuf-console-producer protobuf-console-consumer \
         json-schema-console-producer json-schema-console-consumer",
    ),
    (
        "Cluster",
        "node balancer reassign-partitions leader-election log-dirs cluster metadata-quorum features acls \
         connections usage delegation-tokens client-metrics broker-api-versions",
    ),
    (
        "Setting up",
        "size cluster-setup storage takeover hand-back strimzi-check restart env-properties shell-files scripts",
    ),
    (
        "Recovery",
        "backup restore accept-recovery give-up-voter replica stray-logs replay-journal verify dump-log metadata-shell",
    ),
    (
        "Testing",
        "producer-perf-test consumer-perf-test share-consumer-perf-test e2e-latency verifiable-producer \
         verifiable-consumer verifiable-share-consumer replica-verification",
    ),
];

/// For clap.
pub fn template() -> String {
    let mut text = "{about}\n\n{usage-heading} {usage}\n\nCommands (`corelog help` describes each):".to_owned();
    for (heading, names) in GROUPS {
        let mut line = format!("  {heading:<11}");
        let indent = " ".repeat(line.len());
        for name in names.split(' ') {
            if line.len() + 2 + name.len() > COLUMNS {
                text += &format!("\n{}", std::mem::replace(&mut line, indent.clone()));
            }
            line += &format!("  {name}");
        }
        text += &format!("\n{line}");
    }
    text + "\n\nArguments:\n{positionals}\n\nOptions:\n{options}{after-help}"
}

/// What to say if `word` is in the place of the command or the properties file, and looks like no file.
pub fn mistyped_command(word: &str) -> Option<String> {
    let name = word.strip_prefix("kafka-").map_or(word, |script| script.trim_end_matches(".sh"));
    let is_command = word == "help" || super::find(word).is_some();
    let may_be_file = name.contains(['.', '/', ':']) || fs::exists(Path::new(word));
    if is_command || may_be_file || word.starts_with('-') {
        return None;
    }
    let candidates = TOOLS.iter().map(|tool| tool.name).chain(["--version", "help"]);
    let scored = candidates.map(|it| (strsim::jaro_winkler(&name.to_lowercase(), it.trim_start_matches('-')), it));
    let advice = match scored.filter(|(score, _)| *score >= SIMILARITY_MIN).max_by(|a, b| a.0.total_cmp(&b.0)) {
        Some((_, nearest)) => format!("Did you mean `corelog {nearest}`?"),
        None => "`corelog --help` lists the commands.".into(),
    };
    Some(format!("error: {word:?} is no command, and no such properties file exists. {advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let mut grouped = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        let mut all = Vec::from_iter(TOOLS.iter().map(|tool| tool.name));
        grouped.sort_unstable();
        all.sort_unstable();
        assert_eq!(grouped, all);
    }

    #[test]
    fn a_mistyped_command_gets_the_nearest() {
        for (word, nearest) in [
            ("topic", "topics"),
            ("Topics", "topics"),
            ("kafka-topics.sh", "topics"),
            ("consumer-group", "consumer-groups"),
            ("docter", "doctor"),
            ("version", "--version"),
        ] {
            assert!(mistyped_command(word).unwrap().ends_with(&format!("`corelog {nearest}`?")), "{word}");
        }
        assert!(mistyped_command("xyzzy").unwrap().ends_with("lists the commands."));
        for word in ["topics", "help", "--override", "server.properties", "etc/server", "env:", "src"] {
            assert_eq!(mistyped_command(word), None, "{word}");
        }
    }
}
