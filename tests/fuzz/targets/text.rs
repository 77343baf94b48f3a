//! Configuration files.

use super::seeds_of;
use corelog::config::properties;
use corelog::security::jaas::{self, JavaOptions, LoginModule};

pub fn properties(input: &[u8]) -> bool {
    let Ok(read) = properties::parse(input) else { return false };
    let escaped = |text: &str| text.encode_utf16().map(|unit| format!(r"\u{unit:04x}")).collect::<String>();
    let written: String = read.iter().map(|(key, value)| format!("{}={}\n", escaped(key), escaped(value))).collect();
    assert_eq!(properties::parse(written.as_bytes()), Ok(read));
    true
}

pub fn properties_seeds() -> Vec<Vec<u8>> {
    seeds_of(&["\u{feff}# a\n! b\r\nnode.id = 1\rempty\n", "a\\ b:c\\\n   d\\t\\u00e9\\ud83d\\ude00\\\\\n\u{e9} x\\"])
}

/// As the value of `sasl.jaas.config`, as a JAAS file, and as the options of a JVM.
pub fn jaas(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let has_option = JavaOptions::parse(&text).get("user").is_some();
    let is_file = jaas::parse_file(&text, &JavaOptions::parse("-Duser=ada")).is_ok();
    LoginModule::parse(&text).is_ok() || is_file || has_option
}

pub fn jaas_seeds() -> Vec<Vec<u8>> {
    seeds_of(&[
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_a="p\"\101\n" b='c' d=e;"#,
        "// a\nKafkaServer { /* b */ a.B optional name=\"${user}${/}\"; a.C sufficient; };\n\"c.D\" {\n};",
        r#"-Xmx1g -Duser="a b" -Dempty '-Dx=y'"#,
    ])
}
