//! Saved connections. The scenarios use them with a cluster.

use super::support::{CORELOG, Said, said};
use std::fs;
use std::path::Path;
use std::process::Command;

fn run_as(program: impl AsRef<Path>, line: &str, home: &Path, variable: Option<&str>) -> Said {
    let mut command = Command::new(program.as_ref());
    command.args(line.split(' ')).current_dir(home).env("CORELOG_BIN", CORELOG).env("XDG_CONFIG_HOME", home);
    command.env_remove("CORELOG_PROFILE").envs(variable.map(|name| ("CORELOG_PROFILE", name)));
    said(command)
}

/// Its brokers are never asked: the client's properties are invalid, and their error tells that they were read.
fn with_profile() -> tempfile::TempDir {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("client.properties"), "\u{feff}request.timeout.ms=saved\r\n").unwrap();
    let add = "profile add prod --bootstrap-server 127.0.0.1:1 --command-config client.properties";
    assert_eq!(run_as(CORELOG, add, home.path(), None).code, Some(0));
    home
}

#[test]
fn a_command_names_the_profile_that_it_takes_and_flags_win() {
    let home = with_profile();
    let run = |line: &str| run_as(CORELOG, line, home.path(), None).err;
    for line in ["topics --delete --topic t", "node may-stop 1", "streams-application-reset --application-id a"] {
        let err = run(line);
        assert!(err.starts_with("Using profile prod: 127.0.0.1:1\n") && err.contains("saved"), "{line}: {err}");
    }
    fs::write(home.path().join("own"), "request.timeout.ms=own").unwrap();
    assert!(run("topics --list --command-config own").contains("value own"));
    assert!(!run("topics --list --bootstrap-server 127.0.0.1:2 --command-config own").contains("profile"));
    fs::write(home.path().join("other"), "bootstrap.servers=of-the-file").unwrap();
    for tool in ["topics --list", "console-producer --topic t", "streams-application-reset --application-id a"] {
        let err = run(&format!("{tool} --command-config other"));
        assert!(err.starts_with("\"of-the-file\" is not a host:port"), "{tool}: {err}");
    }
    fs::write(home.path().join("valid"), "request.timeout.ms=1000").unwrap();
    let elsewhere =
        run("console-producer --topic t --command-config valid --command-property bootstrap.servers=127.0.0.1:2");
    assert!(elsewhere.contains("--bootstrap-server must be specified"), "the profile's login stays: {elsewhere}");
    assert!(run("schemas list").starts_with("Profile prod has no schema.registry.url"));
    assert!(run("node may-stop 1 --profile prod --command-config other").starts_with("Both --profile prod"));
    fs::write(home.path().join("client.properties"), "acks=saved").unwrap();
    assert!(run("console-producer --topic t").contains("saved"));
    assert!(run("avro-console-consumer --topic t").contains("schema.registry.url is empty"));
    assert!(run("top --profile prod").starts_with("Profile prod has no corelog.admin.servers"));
}

#[test]
fn kafkas_scripts_take_only_a_profile_that_is_named() {
    let home = with_profile();
    let link = home.path().join("kafka-topics");
    std::os::unix::fs::symlink(CORELOG, &link).unwrap();
    for script in [link, Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/kafka-topics.sh")] {
        let run = |line, variable| run_as(&script, line, home.path(), variable).err;
        assert!(run("--list", None).starts_with("--bootstrap-server must be specified"));
        assert!(run("--list", Some("prod")).starts_with("Using profile prod"));
        assert!(run("--list --profile prod", None).starts_with("Using profile prod"));
    }
}

#[test]
fn profiles_are_listed_selected_and_removed_and_mistakes_change_nothing() {
    let home = with_profile();
    let run = |line: &str| run_as(CORELOG, line, home.path(), None);
    for (line, reason) in [
        ("profile add prod --bootstrap-server a:1", "--replace"),
        ("profile add ../prod --bootstrap-server a:1", "Invalid profile name"),
        (&format!("profile add {} --bootstrap-server a:1", "n".repeat(65)), "Invalid profile name"),
        ("profile add new", "--bootstrap-server"),
        ("profile add new --command-config missing", "missing"),
        ("profile add new --schema-registry http://user:secret@a", "no credentials"),
        ("profile use new", "no profile new"),
        ("topics --list --profile new", "no profile new"),
    ] {
        let done = run(line);
        assert!(done.code == Some(1) && done.err.contains(reason), "{line}: {done:?}");
    }
    run("profile add test --bootstrap-server 127.0.0.1:2");
    assert_eq!(run("profile list").out, "  prod  127.0.0.1:1\n* test  127.0.0.1:2\n");
    run("profile use prod");
    fs::remove_file(home.path().join("client.properties")).unwrap();
    assert!(run("topics --list").err.starts_with("Cannot use profile prod"));
    run("profile remove prod");
    assert_eq!(run("profile list").out, "  test  127.0.0.1:2\n");
    assert!(run("topics --list").err.starts_with("--bootstrap-server must be specified"));
}

#[test]
fn cluster_setup_saves_a_profile_beside_the_others() {
    let home = with_profile();
    let run = |line| run_as(CORELOG, line, home.path(), None);
    assert!(run("cluster-setup create 127.0.0.1:19092").err.contains("corelog profile use cluster\n"));
    assert!(run("cluster-setup create --dir prod 127.0.0.1:29092").err.contains("corelog profile use cluster-"));
    let listed = run("profile list").out;
    assert!(listed.lines().count() == 3 && listed.contains(":19092") && listed.contains("* prod"), "{listed}");
}
