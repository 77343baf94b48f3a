//! The schema registry. Its families have samples only on a broker that uses it.

use super::FamilyOf;
use crate::admin::text::{Kind, Text};
use corelog_registry::Facts;

const GAUGES: [FamilyOf<Facts, u64>; 7] = [
    ("corelog_registry_current", "1 if the schema registry has loaded _schemas and reaches its leader.", |it| {
        it.is_current.into()
    }),
    ("corelog_registry_writer", "1 on the broker that leads _schemas.", |it| it.is_writer.into()),
    ("corelog_registry_subjects", "Subjects, with the soft-deleted ones.", |it| it.subjects as u64),
    ("corelog_registry_versions", "Versions of all subjects, with the soft-deleted ones.", |it| {
        it.totals.versions as u64
    }),
    ("corelog_registry_used_bytes", "Estimated memory of the schemas and their settings.", |it| it.totals.bytes as u64),
    ("corelog_registry_limit_bytes", "The limit of corelog.registry.max.bytes.", |it| it.bytes_max as u64),
    ("corelog_registry_skipped_records", "Records of _schemas that are malformed or contradict earlier ones.", |it| {
        it.totals.skipped_records
    }),
];

pub fn write(facts: Option<&Facts>, out: &mut Text) {
    let mut single = |(name, help, value): FamilyOf<Facts, u64>, kind| {
        let mut family = out.family(name, kind, help);
        facts.into_iter().for_each(|facts| family.sample(&[], value(facts)));
    };
    GAUGES.into_iter().for_each(|family| single(family, Kind::Gauge));
    let help = "Produced batches that schema validation refused.";
    single(("corelog_registry_refused_batches_total", help, |it| it.refused_batches), Kind::Counter);
    let help = "Responses of the schema registry, by the class of their HTTP status.";
    let mut family = out.family("corelog_registry_responses_total", Kind::Counter, help);
    for (status, count) in ["2xx", "4xx", "5xx"].iter().zip(facts.into_iter().flat_map(|facts| facts.responses)) {
        family.sample(&[("status", status)], count);
    }
}
