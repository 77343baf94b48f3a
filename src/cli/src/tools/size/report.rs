//! A plan as text or JSON: the result first, then each step with its numbers.

use super::plan::{
    BASE_MEMORY, DISK_FILL, Limit, NETWORK_OVERHEAD, Plan, STORAGE_OVERHEAD, UPLOAD_REQUESTS_PER_BYTE, UTILIZATION,
    Unit, sync_cores,
};
use serde_json::{Map, Value, json};

/// The default of `max.message.bytes`.
const BATCH_BYTES_DEFAULT_MAX: f64 = 1_048_588.0;
/// Well below the smallest requests that the CPU costs were measured with.
const SMALL_REQUEST_BYTES: f64 = 8192.0;

/// A label and its text.
type Row = (&'static str, String);

pub fn text(plan: &Plan) -> String {
    let (fill, load) = (number(DISK_FILL * 100.0), number(UTILIZATION * 100.0));
    let brokers = format!("Brokers needed (at {fill}% of disk space and {load}% of disk throughput, network and CPU)");
    let sections = [
        ("Result", result(plan)),
        ("Load on the cluster", cluster_load(plan)),
        (&brokers, plan.limits.iter().map(limit).collect()),
        ("Partitions and each broker", division(plan)),
    ];
    let mut lines = Vec::new();
    for (title, rows) in sections {
        lines.push(title.to_owned());
        lines.extend(rows.iter().map(|(label, text)| format!("  {label:<20}{text}")));
        lines.push(String::new());
    }
    lines.extend(notes(plan));
    lines.join("\n")
}

pub fn json(plan: &Plan) -> String {
    let whole = |value: f64| value.ceil() as u64;
    let by_resource = plan.limits.iter().map(|it| (it.resource.to_owned(), whole(it.brokers()).into()));
    let steps = cluster_load(plan).into_iter().chain(division(plan));
    let mut report = json!({
        "brokers": whole(plan.brokers),
        "limited_by": plan.limited_by,
        "brokers_by_resource": by_resource.collect::<Map<String, Value>>(),
        "partitions": whole(plan.partitions),
        "per_broker": {
            "disks": whole(plan.disks),
            "stored_bytes": whole(plan.demand.storage / plan.brokers),
            "cores": whole(plan.cores),
            "memory_bytes": whole(plan.memory),
            "network_in_bytes_per_second": whole(plan.demand.network_in / plan.serving_brokers),
            "network_out_bytes_per_second": whole(plan.demand.network_out / plan.serving_brokers),
        },
        "kafka_cores_per_broker": plan.kafka_cores().map(whole),
        "calculation": steps.map(|(label, text)| format!("{label}: {text}")).collect::<Vec<_>>(),
        "notes": notes(plan),
    });
    if plan.demand.uploads > 0.0 {
        report["object_store"] = json!({
            "stored_bytes": whole(plan.demand.remote_storage),
            "upload_bytes_per_second": whole(plan.demand.uploads),
            "write_requests_per_day": whole(writes_per_day(plan)),
        });
    }
    format!("{report:#}")
}

fn writes_per_day(plan: &Plan) -> f64 {
    plan.demand.uploads * 86_400.0 * UPLOAD_REQUESTS_PER_BYTE
}

fn result(plan: &Plan) -> Vec<Row> {
    let Plan { input, demand, brokers, disks, .. } = plan;
    let (disk, stored) = (size(input.disk_bytes), size(demand.storage / brokers));
    let [received, sent] = [demand.network_in, demand.network_out].map(|total| rate(total / plan.serving_brokers));
    let when = if plan.serving_brokers < *brokers { " with one broker down" } else { "" };
    let mut rows = vec![
        ("brokers", format!("{brokers}, set by {}", plan.limited_by)),
        ("partitions", format!("{} or more", plan.partitions)),
        ("disks per broker", format!("{disks} x {disk} at {}, holding {stored}", rate(input.disk_rate))),
        ("cores per broker", plan.cores.to_string()),
        ("memory per broker", size(plan.memory)),
        ("network per broker", format!("{received} in, {sent} out{when}, of {} Gbit/s", input.network_gbit)),
    ];
    let [fewest, most] = plan.kafka_cores();
    let kafka_cores = if fewest < most { format!("{fewest} to {most}") } else { most.to_string() };
    rows.push(("Apache Kafka", format!("cores per broker: {kafka_cores} without syncing, and memory for its heap")));
    if demand.uploads > 0.0 {
        let (stored, uploads, writes) =
            (size(demand.remote_storage), rate(demand.uploads), number(writes_per_day(plan)));
        rows.push(("object store", format!("{stored}, written at {uploads} in {writes} requests a day")));
    }
    rows
}

fn cluster_load(plan: &Plan) -> Vec<Row> {
    let Plan { input, demand, .. } = plan;
    let (replicas, followers, groups) = (input.replicas, input.replicas - 1, input.consumer_groups);
    let [average, peak, writes, received, sent] =
        [demand.average_rate, demand.peak_rate, demand.disk_writes, demand.network_in, demand.network_out].map(rate);
    let [record, slack, storage, batch] =
        [demand.stored_record_bytes, demand.segment_slack, demand.storage, demand.batch_bytes].map(size);
    let retained = format!("{average} x {} x {replicas} replicas", time(input.seconds_on_disk()));
    let journal = if demand.writes_per_replica > 1.0 { " x 2 with the journal" } else { "" };
    let upload = if demand.uploads > 0.0 { " + 1 upload" } else { "" };
    let costs: Vec<_> = demand.cpu_costs.iter().map(|(cause, cost)| format!("{} {cause}", number(*cost))).collect();
    let (costs, cores) = (costs.join(" + "), number(demand.busy_cores));
    let partitions = input.partitions_per_request;
    let per_request = if partitions > 1.0 { format!(", {} per request", number(partitions)) } else { String::new() };
    vec![
        ("average", format!("{} records/s x {record} with framing = {average}", number(input.records_per_second))),
        ("peak", format!("{average} x {} = {peak}, in batches of {batch}{per_request}", input.peak)),
        ("disk space", format!("{retained} x {STORAGE_OVERHEAD} + {slack} of extra segments = {storage}")),
        ("disk writes", format!("{peak} x {replicas} replicas{journal} = {writes}")),
        ("network in", format!("{peak} x {replicas} replicas x {NETWORK_OVERHEAD} = {received}")),
        (
            "network out",
            format!("{peak} x ({followers} followers + {groups} groups{upload}) x {NETWORK_OVERHEAD} = {sent}"),
        ),
        ("CPU", format!("{peak} x ({costs}) s/GB = {cores} cores")),
    ]
}

fn limit(limit: &Limit) -> Row {
    let show = match limit.unit {
        Unit::Count => number,
        Unit::Bytes => size,
        Unit::BytesPerSecond => rate,
    };
    let (needed, usable) = (show(limit.needed), show(limit.usable_per_broker));
    let spare = if limit.spare_brokers > 0.0 { " + 1 spare" } else { "" };
    (limit.resource, format!("{needed} / {usable} per broker{spare} -> {}", limit.brokers()))
}

fn division(plan: &Plan) -> Vec<Row> {
    let Plan { input, demand, brokers, serving_brokers, cores, partitions, .. } = plan;
    let (consumers, for_cores) = (demand.partitions_for_consumers, demand.partitions_for_cores);
    let [records, each, busy] =
        [input.records_per_second * input.peak, input.consumer_rate, demand.busy_cores].map(number);
    let [base, cache, memory] = [BASE_MEMORY, plan.page_cache, plan.memory].map(size);
    let (writes, lag) = (rate(demand.disk_writes / demand.writes_per_replica), time(input.lag_seconds));
    let syncing = number(sync_cores(input, plan.disks));
    let tiered =
        if plan.tiered_memory > 0.0 { format!(" + {} for tiering", size(plan.tiered_memory)) } else { String::new() };
    let group = match input.consumer_groups {
        0 => "none".to_owned(),
        _ => format!("{records} records/s / {each} per consumer -> {consumers}"),
    };
    let least = format!("max({consumers} consumers, {for_cores} cores, a replica per disk)");
    vec![
        ("consumers per group", group),
        ("partitions", format!("{least}, as a multiple of {brokers} -> {partitions}")),
        (
            "cores",
            format!(
                "({busy} / {serving_brokers} brokers + {syncing} for syncing its disks) / {UTILIZATION} -> {cores}"
            ),
        ),
        ("page cache", format!("{writes} / {brokers} brokers x {lag} of lag = {cache}")),
        ("memory", format!("{base} + {cores} cores x {base} + {cache}{tiered} = {memory}")),
    ]
}

fn notes(plan: &Plan) -> Vec<String> {
    let mut notes = Vec::new();
    if plan.input.replicas == 1 {
        notes.push("With one replica, a failed disk loses its records (docs/concepts/DURABILITY.md).".to_owned());
    }
    if plan.replica_bytes() > plan.input.disk_bytes / 4.0 {
        let replica = size(plan.replica_bytes());
        notes.push(format!(
            "A replica grows to {replica} and cannot span disks. Use more partitions to fill them evenly."
        ));
    }
    if plan.demand.batch_bytes > BATCH_BYTES_DEFAULT_MAX {
        notes.push("These batches exceed the default max.message.bytes (docs/build/LARGE_RECORDS.md).".to_owned());
    }
    if plan.demand.batch_bytes * plan.input.partitions_per_request < SMALL_REQUEST_BYTES {
        notes.push("For batches this small, CPU is probably overestimated and network underestimated.".to_owned());
    }
    if plan.demand.uploads > 0.0 {
        notes.push(
            "Uploads' CPU is not included. While the object store is down, the disks fill: leave room.".to_owned(),
        );
    }
    notes.push("CPU costs are bench results from two virtual AMD EPYC CPUs (docs/deploy/SIZING.md).".to_owned());
    notes
}

/// Three significant digits, or the whole number if that has more.
fn number(value: f64) -> String {
    let scale = 10_f64.powi((2.0 - value.log10().floor()).clamp(0.0, 9.0) as i32);
    ((value * scale).round() / scale).to_string()
}

/// In the first of `units` that the value reaches, else in `smallest`.
fn scaled(value: f64, units: &[(f64, &str)], smallest: &str) -> String {
    let (factor, unit) = units.iter().copied().find(|(factor, _)| value >= *factor).unwrap_or((1.0, smallest));
    format!("{} {unit}", number(value / factor))
}

pub fn size(bytes: f64) -> String {
    scaled(bytes, &[(1e15, "PB"), (1e12, "TB"), (1e9, "GB"), (1e6, "MB"), (1e3, "KB")], "B")
}

fn rate(bytes_per_second: f64) -> String {
    size(bytes_per_second) + "/s"
}

pub fn time(seconds: f64) -> String {
    scaled(seconds, &[(86_400.0, "d"), (3600.0, "h"), (60.0, "min")], "s")
}
