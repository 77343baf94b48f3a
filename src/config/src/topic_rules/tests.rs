use super::pattern::Pattern;
use super::*;
use crate::Config;
use rand::prelude::*;

fn map(pairs: &str) -> Map {
    pairs.split_whitespace().filter_map(|it| it.split_once('=')).map(|(key, it)| (key.into(), it.into())).collect()
}

fn policy(text: &str) -> Policy {
    Policy::of(&Map::from([(POLICY_KEY.into(), text.into())]))
}

fn protected(text: &str) -> ProtectedTopics {
    ProtectedTopics::of(&Map::from([(PROTECTED_KEY.into(), text.into())]))
}

fn defaults() -> TopicDefaults {
    Config::from_overrides(&[]).unwrap().log_defaults
}

fn create(policy: &Policy, topic: &str, replicas: usize, overrides: &str) -> Result<(), String> {
    let values = Some(TopicValues { overrides: &map(overrides), defaults: &defaults() });
    let shape = TopicShape { replicas: Some(replicas), partitions: Some(6), values };
    policy.check_new(topic, shape).map_err(|error| error.to_string())
}

#[test]
fn the_first_matching_rule_applies_and_is_named_with_its_bound() {
    let policy =
        policy("tmp-* ->,\n *-repartition -> replication.factor >= 2, * -> replication.factor>=3 partitions<=6");
    assert_eq!(create(&policy, "tmp-a", 1, ""), Ok(()));
    assert_eq!(create(&policy, "a-repartition", 2, ""), Ok(()));
    assert_eq!(
        create(&policy, "a", 2, "").unwrap_err(),
        "The rule '*' of corelog.topic.policy requires replication.factor>=3. For the topic a that is 2."
    );
    for own in ["__consumer_offsets", "_schemas", "__mqtt_sessions", "__remote_log_metadata"] {
        assert_eq!(create(&policy, own, 1, ""), Ok(()));
    }
    assert!(create(&policy, "__mine", 1, "").is_err());
}

#[test]
fn a_bound_judges_the_value_that_takes_effect() {
    for (bound, allowed, refused) in [
        ("retention.ms<=1000", "retention.ms=1000", ""),
        ("retention.ms<=1000", "cleanup.policy=compact retention.ms=-1", "retention.ms=-1"),
        ("retention.ms<=1000", "retention.ms=0", "cleanup.policy=compact,delete retention.ms=1001"),
        ("retention.ms<=1000", "retention.ms=1", "cleanup.policy= retention.ms=1"),
        ("retention.ms>=1000", "retention.ms=-1", "retention.ms=999"),
        ("retention.bytes<=1000", "retention.bytes=1000", "retention.bytes=-7"),
        ("local.retention.ms<=1000", "retention.ms=1000", "retention.ms=1001"),
        ("segment.bytes>=10000000", "", "internal.segment.bytes=100"),
        ("unclean.leader.election.enable=FALSE", "", "unclean.leader.election.enable=True"),
        ("min.insync.replicas=1|2", "min.insync.replicas=2", "min.insync.replicas=3"),
        ("cleanup.policy=compact", "cleanup.policy=compact", "cleanup.policy=compact,delete"),
        ("cleanup.policy=compact|delete", "cleanup.policy=delete,compact", "cleanup.policy="),
        ("min.cleanable.dirty.ratio>=0.1", "", "min.cleanable.dirty.ratio=0.01"),
    ] {
        let policy = policy(&format!("* -> {bound}"));
        assert_eq!(create(&policy, "t", 3, allowed), Ok(()), "{bound}");
        assert!(create(&policy, "t", 3, refused).unwrap_err().contains(bound), "{bound}");
    }
}

#[test]
fn an_older_topic_may_approach_a_bound_but_not_leave_it_further() {
    let policy = policy("* -> replication.factor>=3");
    let shape = |replicas| TopicShape { replicas: Some(replicas), ..TopicShape::default() };
    let passes = |(before, after)| policy.check_change("t", shape(before), shape(after)).is_ok();
    assert_eq!([(1, 1), (1, 2), (4, 3), (3, 2), (2, 1)].map(passes), [true, true, true, false, false]);
}

#[test]
fn an_unreadable_rule_is_named_with_its_place() {
    let too_many = Vec::from_iter((0..=policy::RULES_MAX).map(|it| format!("t{it} ->"))).join(",");
    for (text, expected) in [
        ("a ->, b partitions<=1", "element 2 of corelog.topic.policy, 'b partitions<=1': write PATTERN"),
        ("* -> cleanup.policy=compact,delete", "| separates"),
        ("^a$ ->", "a pattern is"),
        ("* -> partitions<100", "'partitions<100' is no bound"),
        ("* -> replicas>=3", "'replicas' is not"),
        ("* -> partitions<=0", "positive"),
        ("* -> retention.ms<=7d", "Invalid value 7d"),
        ("* -> compression.type>=lz4", "no number"),
        ("a* ->, ab*c ->", "earlier pattern a*"),
        (&too_many, "element 201"),
    ] {
        let error = check_value(POLICY_KEY, text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(create(&policy(text), "t", 3, "").unwrap_err().contains(expected));
        assert_eq!(create(&policy(text), "__consumer_offsets", 3, ""), Ok(()));
    }
    assert!(check_value(PROTECTED_KEY, &"t,".repeat(protection::PATTERNS_MAX)).is_ok());
    assert!(check_value(PROTECTED_KEY, &"t,".repeat(protection::PATTERNS_MAX + 1)).is_err());
}

#[test]
fn exceptions_win_and_an_unreadable_list_protects_everything() {
    let topics = protected("!*-repartition, pay.*, ledger");
    let names = ["pay.in", "ledger", "ledger2", "pay.x-repartition"];
    assert_eq!(names.map(|it| topics.contains(it)), [true, true, false, false]);
    assert!(protected("a b").contains("other") && !protected("").contains("other"));
}

#[test]
fn a_protected_topic_never_keeps_less() {
    let (topics, defaults) = (protected("*"), defaults());
    let check = |before, after| {
        let (before, after) = (map(before), map(after));
        let values = |overrides| TopicValues { overrides, defaults: &defaults };
        topics.check_change("t", values(&before), values(&after)).is_ok()
    };
    for (more, less) in [
        ("", "retention.ms=1"),
        ("retention.ms=-1", ""),
        ("", "retention.bytes=1000000000000"),
        ("", "cleanup.policy=compact,delete"),
        ("cleanup.policy=compact", "cleanup.policy=compact,delete"),
        ("cleanup.policy=", "cleanup.policy=compact"),
        ("cleanup.policy=compact", "cleanup.policy=compact delete.retention.ms=1"),
        ("cleanup.policy=compact min.compaction.lag.ms=9", "cleanup.policy=compact"),
        ("remote.storage.enable=true", "remote.storage.enable=false"),
    ] {
        assert!(!check(more, less) && check(less, more), "{more} against {less}");
    }
    assert!(check("", "local.retention.ms=1 segment.ms=1 delete.retention.ms=1"));
}

#[test]
fn the_properties_cannot_hold_a_rule() {
    let error = Config::from_overrides(&[(PROTECTED_KEY, "*")]).unwrap_err().to_string();
    assert!(error.contains("--entity-default"), "{error}");
}

#[test]
fn patterns_match_by_their_definition_and_any_text_is_read_or_refused() {
    fn by_definition(pattern: &[u8], name: &[u8]) -> bool {
        match pattern {
            [] => name.is_empty(),
            [b'*', rest @ ..] => (0..=name.len()).any(|skipped| by_definition(rest, &name[skipped..])),
            [first, rest @ ..] => name.first() == Some(first) && by_definition(rest, &name[1..]),
        }
    }
    let seed = corelog_base::test_support::seed();
    let mut random = StdRng::seed_from_u64(seed);
    let mut text = |parts: &[&str]| -> String {
        (0..random.random_range(1..8)).map(|_| *parts.choose(&mut random).unwrap()).collect()
    };
    for _ in 0..2000 {
        let (pattern, name) = (text(&["a", "b", "*"]), text(&["a", "b"]));
        let expected = by_definition(pattern.as_bytes(), name.as_bytes());
        assert_eq!(Pattern::parse(&pattern).unwrap().matches(&name), expected, "{pattern} {name}");
        let rules = text(&["* ->", "é", " ", ",", "<", "=", ">=", "|", "-1", "2", "partitions", "retention.ms"]);
        let is_read = check_value(POLICY_KEY, &rules).is_ok();
        assert!(is_read || create(&policy(&rules), "t", 3, "").is_err(), "{rules}");
    }
}
