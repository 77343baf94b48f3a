//! Memory is limited and measured for a whole process, so these tests run again in one of their own.

use super::*;
use std::process::Command;

const CASE: &str = "SCHEMA_MEMORY_CASE";
const DATA_KIB_MAX: usize = 64 << 10;

fn run_capped(test: &str, case: usize) {
    let output = Command::new("sh")
        .args(["-c", &format!("ulimit -d {DATA_KIB_MAX} && exec \"$0\" --exact --nocapture tests::{test}")])
        .arg(std::env::current_exe().unwrap())
        .env(CASE, case.to_string())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && said.contains("1 passed"), "case {case}: {said}");
}

fn status_bytes(name: &str) -> usize {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    status.split_once(name).unwrap().1.split_whitespace().next().unwrap().parse::<usize>().unwrap() << 10
}

#[test]
fn mutations_stay_under_a_memory_cap() {
    run_capped("mutations::mutated_schemas_and_records", 0);
}

#[test]
fn showing_a_record_takes_less_than_ten_times_its_size() {
    let Ok(case) = std::env::var(CASE) else {
        return (0..4).for_each(|case| run_capped("memory::showing_a_record_takes_less_than_ten_times_its_size", case));
    };
    let proto = "syntax = 'proto3'; message A { repeated P list = 1; map<fixed32, bool> map = 2; } message P { int32 value = 1; }";
    let (format, text, start, end): (_, _, &[u8], &[u8]) = match case.as_str() {
        "0" | "1" => (Format::Protobuf, proto, b"\0", b""),
        "2" => (Format::Json, "{}", b"[", b"0]"),
        _ => (Format::Avro, "{'type':'array','items':'int'}", b"", b"\0"),
    };
    let mut record = [&[0, 0, 0, 0, 1], start].concat();
    while record.len() < 900_000 {
        let [a, b, c, ..] = record.len().to_le_bytes();
        match case.as_str() {
            "0" => record.extend([10, 2, 8, 42]),
            "1" => record.extend([18, 7, 13, a, b, c, 0, 16, 1]),
            "2" => record.extend(b"{\"a\":1},"),
            _ => record.extend([4, 84, 84]),
        }
    }
    record.extend(end);
    let (schema, before) = (parse(format, text), status_bytes("VmRSS:"));
    schema.to_json(&wire::split(&record, None).unwrap(), JsonStyle::Plain).unwrap();
    let taken = status_bytes("VmHWM:").saturating_sub(before);
    println!("{taken} bytes for a record of {}", record.len());
    assert!(taken < 10 * record.len());
}
