//! tests/scenarios/cluster/test_cluster_setup.py starts the clusters.

use super::cluster::NODES_MAX;
use super::directory::{FILE_BYTES_MAX, SETUP};
use super::node::{Host, Roles};
use super::properties_text::{PropertiesText, with_value};
use super::*;
use crate::arguments::parse;
use corelog_config::properties;
use corelog_security::tls::CertificateInfo;
use rand::prelude::*;
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

const NOW: TimestampMs = TimestampMs(1_800_000_000_000);
const DAY_MS: i64 = 86_400_000;

struct Setup(tempfile::TempDir);

impl Setup {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn created(line: &str) -> Self {
        let setup = Self::new();
        setup.run(&format!("create {line}")).unwrap();
        setup
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("cluster").join(name)
    }

    fn run_at(&self, line: &str, now: TimestampMs) -> Result<String, String> {
        let dir = self.0.path().join("cluster");
        run(&parse(line.split(' ').chain(["--dir", dir.to_str().unwrap()])), now)
    }

    fn run(&self, line: &str) -> Result<String, String> {
        self.run_at(line, NOW)
    }

    fn key(&self, node: usize, key: &str) -> String {
        let bytes = fs::read(&self.path(&format!("node-{node}/server.properties"))).unwrap();
        properties::parse(&bytes).unwrap().remove(key).unwrap_or_default()
    }

    fn of_nodes(&self, key: &str) -> Vec<String> {
        let ids = (1..).take_while(|id| self.path(&format!("node-{id}")).exists());
        ids.map(|id| self.key(id, key)).collect()
    }

    fn certificate(&self, name: &str) -> CertificateInfo {
        CertificateInfo::of(&read_certificates(&self.path(name)).unwrap()[0]).unwrap()
    }

    /// All files, each of which only its owner may use.
    fn files(&self) -> BTreeMap<PathBuf, String> {
        let (mut files, mut paths) = (BTreeMap::new(), vec![self.path("")]);
        while let Some(path) = paths.pop() {
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{}", path.display());
            match std::fs::read_dir(&path) {
                Ok(entries) => paths.extend(entries.map(|entry| entry.unwrap().path())),
                Err(_) => _ = files.insert(path.clone(), std::fs::read_to_string(&path).unwrap()),
            }
        }
        files
    }
}

#[test]
fn voters_and_replicas_fit_the_number_of_nodes() {
    for (line, voters, replicas, in_sync) in [
        ("a", "1", "1", "1"),
        ("a b", "1", "2", "1"),
        ("a,b,c", "123", "3", "2"),
        ("a b c d", "123", "3", "2"),
        ("a b c d e f --voters 5", "12345", "3", "2"),
        ("a,rack=x b,rack=x c,rack=y d,rack=y e,rack=z", "135", "3", "2"),
        ("a b --controller c,d,e", "345", "2", "1"),
    ] {
        let setup = Setup::new();
        let printed = setup.run(&format!("create {line}")).unwrap();
        let roles = (1..).zip(setup.of_nodes("process.roles"));
        let found: String = roles.filter(|(_, it)| it.contains("controller")).map(|(id, _)| id.to_string()).collect();
        assert_eq!(found, voters, "{line}");
        assert_eq!(printed.matches("--initial-controllers").count(), voters.len());
        for key in ["offsets.topic", "transaction.state.log", "share.coordinator.state.topic"] {
            assert!(setup.of_nodes(&format!("{key}.replication.factor")).iter().all(|it| it == replicas), "{line}");
        }
        for (key, value) in [("default.replication.factor", replicas), ("min.insync.replicas", in_sync)] {
            assert!(setup.of_nodes(key).iter().all(|it| it == if value == "1" { "" } else { value }), "{line}");
        }
        let notes = usize::from(voters.len() == 1) + usize::from(replicas != "3");
        assert_eq!(printed.matches("Note:").count(), notes, "{printed}");
    }
    assert!(Setup::new().run("create a,rack=x b,rack=y c,rack=x").unwrap().contains("Rack \"x\" has most"));
}

#[test]
fn hosts_become_listeners_and_certificate_names() {
    let setup = Setup::created(
        "A.example.com.:7000,advertise=b.example.com 2001:DB8::0:1 [2001:db8::2]:7000 --alternative-name 192.0.2.1",
    );
    assert_eq!(setup.key(1, "listeners"), "CLIENT://:7000,CONTROLLER://:7001,INTERNAL://:7002");
    assert_eq!(
        setup.key(1, "advertised.listeners"),
        "CLIENT://b.example.com:7000,CONTROLLER://a.example.com:7001,INTERNAL://a.example.com:7002"
    );
    assert_eq!(
        setup.key(2, "controller.quorum.bootstrap.servers"),
        "a.example.com:7001,[2001:db8::1]:9093,[2001:db8::2]:7001"
    );
    let accepts = |node: &str, host: &str| {
        let store = KeyStore::read(&[setup.path(node).join(NODE_STORE)]).unwrap();
        store.verify(&Host::parse(host).unwrap(), read_certificates(&setup.path(CA)).ok(), NOW).is_ok()
    };
    assert!(["a.example.com", "b.example.com", "192.0.2.1"].iter().all(|host| accepts("node-1", host)));
    assert!(accepts("node-2", "2001:db8::1") && !accepts("node-2", "2001:db8::2"));
    assert!(setup.key(3, "super.users").ends_with(&setup.certificate("node-1/node.pem").subject));
}

#[test]
fn nodes_on_one_machine_get_their_own_ports_and_directories() {
    let setup = Setup::created("localhost localhost:9103 127.0.0.1");
    assert_eq!(
        setup.key(3, "listeners"),
        "CLIENT://127.0.0.1:9112,CONTROLLER://127.0.0.1:9113,INTERNAL://127.0.0.1:9114"
    );
    assert_eq!(setup.of_nodes("corelog.admin.listener"), ["127.0.0.1:9644", "127.0.0.1:9645", "127.0.0.1:9646"]);
    assert_eq!(Path::new(&setup.key(2, "log.dirs")), setup.path("node-2/data"));
    let setup = Setup::created("a a b --config-dir /srv/{id} --log-dirs /x/{id},/y/{id}");
    assert_eq!([setup.key(2, "log.dirs"), setup.key(2, "ssl.keystore.location")], ["/x/2,/y/2", "/srv/2/node.pem"]);
}

#[test]
fn secrets_are_private_unprinted_and_only_where_they_are_needed() {
    let setup = Setup::new();
    let commands = ["create a b c --remote-metrics", "add-node d", "add-user alice", "renew"];
    let printed = commands.map(|line| setup.run(line).unwrap()).concat();
    let files = setup.files();
    let holders = |file: &str, before: &str| {
        let secret = files[&setup.path(file)].split_once(before).unwrap().1;
        let secret = &secret[..secret.len().min(100)].split("\nssl").next().unwrap();
        assert!(secret.len() >= 48 && !printed.contains(secret));
        let holders = files.iter().filter(|(_, text)| text.contains(secret));
        holders.map(|(path, _)| path.strip_prefix(setup.path("")).unwrap().to_str().unwrap()).collect::<Vec<_>>()
    };
    assert_eq!(holders("admin.kcat", "password="), ["admin.kcat", "admin.properties"]);
    assert_eq!(holders("users/alice.kcat", "password=").len(), 3);
    assert_eq!(holders(AUTHORITY, "KEY-----"), [AUTHORITY]);
    assert_eq!(holders("node-2/node.pem", "KEY-----"), ["node-2/node.pem"]);
    let of_token = holders(METRICS_TOKEN, "");
    assert!(of_token.len() == 6 && of_token[1..].iter().all(|name| name.ends_with(SECRETS)), "{of_token:?}");
}

#[test]
fn secret_overrides_are_kept_apart_also_for_an_added_node() {
    let setup = Setup::created(
        "a --override delegation.token.secret.key=hidden --override config.providers=env \
         --override ssl.key.password=${env:PASSWORD}",
    );
    setup.run("add-node b").unwrap();
    let holders = setup.files().into_iter().filter(|(_, text)| text.contains("hidden")).map(|(path, _)| path);
    assert_eq!(Vec::from_iter(holders), ["node-1", "node-2", ""].map(|folder| setup.path(folder).join(SECRETS)));
    let reference = "${setup:/etc/corelog/secrets.properties:delegation.token.secret.key}";
    assert_eq!(setup.key(2, "delegation.token.secret.key"), reference);
    assert_eq!([setup.key(2, "config.providers"), setup.key(2, "ssl.key.password")], ["env,setup", "${env:PASSWORD}"]);
    std::fs::remove_file(setup.path(SECRETS)).unwrap();
    assert!(setup.run("add-node c").unwrap_err().contains("needs secrets.properties"));
}

#[test]
fn a_directory_of_an_earlier_release_keeps_its_token_inline() {
    let setup = Setup::created("a");
    let saved = &setup.files()[&setup.path(SETUP)];
    std::fs::write(setup.path(SETUP), saved.replace("metrics.token=", "metrics.token=old")).unwrap();
    setup.run("add-node b").unwrap();
    assert_eq!(setup.key(2, "corelog.admin.token"), "old");
    assert!(setup.files()[&setup.path(SETUP)].contains("version=1\n") && !setup.path(SECRETS).exists());
}

#[test]
fn one_value_is_replaced_and_other_lines_stay() {
    for (old, new) in [
        ("a=1\nk=old\n# k=old\n", "a=1\nk=new\n# k=old\n"),
        ("# ends in \\\n k : one \\\r\n  two\r\nb=2", "# ends in \\\nk=new\nb=2"),
        ("a=\\\n k=inside\nk=1\nk=2", "a=\\\n k=inside\nk=new\n"),
        ("kk=1", "kk=1\nk=new\n"),
    ] {
        assert_eq!(with_value(old, "k", "new"), new);
    }
}

#[test]
fn a_refused_command_changes_nothing() {
    let setup = Setup::created("a,rack=x b,rack=y c,rack=z");
    setup.run("add-user alice").unwrap();
    let before = setup.files();
    for (line, why) in [
        ("create a b c", "is not empty"),
        ("add-user alice", "exists"),
        ("add-user admin", "is taken"),
        ("add-user ../admin", "Invalid user name"),
        (&format!("add-user {}", "a".repeat(65)), "up to 64"),
        ("add-node a,rack=x", "several nodes"),
        ("add-node d", "rack"),
        ("renew --certificates /", "without --certificates"),
    ] {
        let error = setup.run(line).unwrap_err();
        assert!(error.contains(why), "{line}: {error}");
        assert_eq!(setup.files(), before);
    }
    // The last write fails, after the node's files.
    std::fs::create_dir(setup.path("replacement.tmp")).unwrap();
    assert!(setup.run("add-node d,rack=x").unwrap_err().contains("Cannot write"));
    std::fs::remove_dir(setup.path("replacement.tmp")).unwrap();
    assert!(setup.files() == before && !setup.path("node-4").exists());
}

#[test]
fn invalid_clusters_are_refused_before_a_directory_is_created() {
    let too_many = (0..=NODES_MAX).map(|id| format!("h{id}")).collect::<Vec<_>>().join(",");
    for (line, why) in [
        ("a;id", "neither an IP address nor a host name"),
        ("a_b", "host name"),
        ("10.0.0.256", "host name"),
        ("0.0.0.0", "one machine"),
        ("SSL://a:1", "is written"),
        ("a,zone=x", "is written"),
        ("a:65534", "from 1 to 65533"),
        ("a,admin-port=9093", "used twice"),
        ("a:9092 a:9094", "used twice"),
        ("a b localhost", "loopback"),
        ("a a b", "{id}"),
        ("a b --in-place", "one host"),
        ("a b c d --voters 4", "1, 3 or 5"),
        ("a b --voters 3", "fewer nodes"),
        (", --controller a", "needs a broker"),
        ("a --log-dirs data", "absolute"),
        ("a --override node.id=7", "cannot set node.id"),
        ("a --override num.partitions=x", "would not start"),
        ("a --override corelog.registry.listener=:8081", "corelog.registry.ssl.enable=true"),
        ("a --remote-metrics --config-dir /a:b", "without :"),
        ("a --certificates /nowhere", "neither a.pem"),
        (&too_many, "At most 500"),
    ] {
        let setup = Setup::new();
        let error = setup.run(&format!("create {line}")).unwrap_err();
        assert!(error.contains(why) && !setup.path("").exists(), "{line}: {error}");
    }
}

#[test]
fn an_added_node_has_the_settings_of_the_others() {
    let setup = Setup::created("a b --override min.insync.replicas=2 --override super.users=User:ops --log-dirs /disk");
    let printed = setup.run("add-node c --roles broker,controller").unwrap();
    assert!(printed.contains("--no-initial-controllers") && printed.contains("servers=a:9093,c:9093"), "{printed}");
    for key in ["min.insync.replicas", "super.users", "log.dirs", "offsets.topic.replication.factor"] {
        assert_eq!(setup.key(3, key), setup.key(1, key));
    }
    let super_users = setup.key(3, "super.users");
    assert!(super_users.contains("CN=corelog-node") && super_users.ends_with(";User:ops"));
}

#[test]
fn weaker_security_is_written_only_on_request() {
    let setup = Setup::created("a b c --no-acls");
    assert!(setup.key(1, "authorizer.class.name").is_empty() && setup.path("node-1/node.pem").exists());
    let setup = Setup::created("a b c --plaintext");
    assert_eq!(setup.key(1, "listener.security.protocol.map").matches(":PLAINTEXT").count(), 3);
    assert!(setup.files().values().all(|text| !text.contains("password") && !text.contains("BEGIN")));
    assert!(setup.run("add-node d").is_ok() && setup.run("renew").is_err() && setup.run("add-user u").is_err());
}

#[test]
fn renewal_keeps_the_names_and_ends_with_the_authority() {
    let setup = Setup::created("a --days 10");
    let (old, authority) = (setup.certificate("node-1/node.pem"), setup.certificate(CA));
    assert_eq!(old.not_after * 1000, NOW.0 + 10 * DAY_MS);
    setup.run_at("renew", TimestampMs(NOW.0 + 3600 * DAY_MS)).unwrap();
    let new = setup.certificate("node-1/node.pem");
    assert_eq!(
        (new.subject, new.alternative_names, new.not_after),
        (old.subject, old.alternative_names, authority.not_after)
    );
    assert!(setup.run_at("renew", TimestampMs(NOW.0 + 3651 * DAY_MS)).unwrap_err().contains("authority expired"));
}

#[test]
fn the_saved_file_is_read_as_editors_save_it_and_has_a_bound() {
    let setup = Setup::created("a");
    let text = std::fs::read_to_string(setup.path(SETUP)).unwrap();
    let add_to = |text: &str| {
        std::fs::write(setup.path(SETUP), text).unwrap();
        setup.run("add-node b")
    };
    assert!(add_to(&text.replace("version=1", "version=3")).unwrap_err().contains("later version"));
    assert!(add_to(&"#".repeat(FILE_BYTES_MAX as usize + 1)).unwrap_err().contains("larger than"));
    add_to(&format!("\u{feff}{}", text.replace('\n', "\r\n"))).unwrap();
}

fn random_text(random: &mut StdRng, pieces: &[&str]) -> String {
    (0..random.random_range(1..6)).map(|_| *pieces.choose(random).unwrap()).collect()
}

#[test]
fn any_key_and_value_are_read_back() {
    let seed = corelog_base::test_support::seed();
    let mut random = StdRng::seed_from_u64(seed);
    let pieces = ["a", " ", "\t", "\n", "\r", "\u{c}", "\\", "=", ":", "#", "!", "u", "é", "😀", "\u{feff}"];
    for _ in 0..2000 {
        let (key, value) = (random_text(&mut random, &pieces), random_text(&mut random, &pieces));
        let mut text = PropertiesText::default();
        text.set(&key, &value);
        let text = text.to_string();
        assert!(text.is_ascii(), "seed {seed}");
        assert_eq!(properties::parse(text.as_bytes()).unwrap(), [(key, value)].into(), "seed {seed}");
    }
}

#[test]
fn every_accepted_node_is_saved_and_read_back_and_damage_causes_no_panic() {
    let seed = corelog_base::test_support::seed();
    let mut random = StdRng::seed_from_u64(seed);
    let setup = Setup::created("a,rack=r --config-dir /c/{id} --log-dirs /d/{id} --override compression.type=lz4");
    let first = Cluster::parse(&fs::read(&setup.path(SETUP)).unwrap()).unwrap();
    let pieces =
        ["a", "B.c", "::2", "[", "]", ":", "9", "65533", ".", "-", ",rack=", ",advertise=", ",admin-port=", " ", "é\\"];
    let mut accepted = 0;
    for _ in 0..3000 {
        let mut cluster = first.clone();
        if cluster.add(&(random_text(&mut random, &pieces) + ",rack=é =\\"), Roles::Combined).is_err() {
            continue;
        }
        accepted += 1;
        let mut bytes = cluster.text().into_bytes();
        assert_eq!(Cluster::parse(&bytes).as_ref(), Ok(&cluster));
        node_properties::server(&cluster, &cluster.nodes[1]).unwrap();
        let at = random.random_range(0..bytes.len());
        bytes[at] ^= 1 << random.random_range(0..8);
        let _ = (Cluster::parse(&bytes), Cluster::parse(&bytes[..at]));
    }
    assert!(accepted > 0);
}

#[test]
fn a_removed_node_leaves_all_files_and_its_id_is_not_used_again() {
    let setup = Setup::created("one two three four");
    setup.run("add-user shop").unwrap();
    assert!(setup.run("remove-node 1").unwrap().ends_with("servers=two:9093,three:9093"));
    assert_eq!(setup.key(4, "controller.quorum.bootstrap.servers"), "two:9093,three:9093");
    for name in ["admin.properties", "admin.kcat", "users/shop.properties", "users/shop.kcat"] {
        assert!(setup.files()[&setup.path(name)].contains("servers=two:9092,three:9092,four:9092\n"), "{name}");
    }
    assert!(!setup.run("renew").unwrap().contains("node-1"));
    setup.run("remove-node 4").unwrap();
    assert!(setup.run("remove-node 4").unwrap().contains("has no node 4"));
    assert!(setup.run("add-node five").unwrap().contains("files of node 5"));
    setup.run("remove-node 2").unwrap();
    assert!(setup.run("remove-node 3").unwrap_err().contains("needs a broker and a controller"));
}

#[test]
fn the_saved_setup_of_an_earlier_release_is_read() {
    let setup = Setup::created("one");
    let saved = &setup.files()[&setup.path(SETUP)];
    std::fs::write(setup.path(SETUP), saved.replace("removed.id.max=0\n", "balances=true\n")).unwrap();
    setup.run("add-node two --roles controller").unwrap();
    assert_eq!(setup.of_nodes("corelog.balancer.mode"), ["", ""]);
}

#[test]
fn only_a_new_cluster_without_timeouts_of_its_own_gets_the_short_ones() {
    const KEY: &str = "broker.session.timeout.ms";
    assert_eq!(Setup::created("one --override broker.heartbeat.interval.ms=3000").key(1, KEY), "");
    let setup = Setup::created("one");
    setup.run("add-node two").unwrap();
    let saved = &setup.files()[&setup.path(SETUP)];
    std::fs::write(setup.path(SETUP), saved.replace("short.timeouts=true\n", "")).unwrap();
    setup.run("add-node three").unwrap();
    assert_eq!(setup.of_nodes(KEY), ["2700", "2700", ""]);
}
