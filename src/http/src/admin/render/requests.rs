//! Requests, errors, bytes and latencies by API.

use super::mbean::MBeanType;
use super::recent::Recent;
use crate::admin::text::{Family, Kind, Text};
use corelog_base::ErrorCode;
use corelog_base::histogram::{Distribution, upper_bound_ns};
use corelog_base::request_budget::RequestBudgetUsage;
use corelog_protocol::ApiKey;
use corelog_server::monitor::{ApiFacts, CoreFacts, RequestKind, RequestTimes};
use std::collections::BTreeMap;
use std::fmt::Display;

const REQUEST_METRICS: MBeanType = MBeanType("kafka.network", "RequestMetrics");
const REQUEST_CHANNEL: MBeanType = MBeanType("kafka.network", "RequestChannel");

/// Kafka's name, the help, and the times.
type Phase = (&'static str, &'static str, fn(&RequestTimes<Distribution>) -> &Distribution);

const PHASES: [Phase; 6] = [
    ("RequestQueueTimeMs", "Time that a received request waits for its core.", |it| &it.queue),
    ("LocalTimeMs", "Time that the node works on a request, including the write to the leader's log.", |it| &it.local),
    ("RemoteTimeMs", "Time that a request waits for followers, records, a coordinator or the controller.", |it| {
        &it.remote
    }),
    ("ThrottleTimeMs", "Pause that quotas impose after the response; not part of the total time.", |it| &it.throttle),
    ("ResponseQueueTimeMs", "Time that a finished response waits for its connection.", |it| &it.response_queue),
    ("ResponseSendTimeMs", "Time until the socket has taken the response.", |it| &it.send),
];

/// The phases of other requests have only a sum and a count, which saves 280 series for each API.
const WITH_BUCKETS: [&str; 3] = ["Produce", "FetchConsumer", "FetchFollower"];

#[derive(Clone, Default)]
struct Sum {
    requests: u64,
    request_bytes: u64,
    response_bytes: u64,
    times: RequestTimes<Distribution>,
}

/// By the value of the label `request`.
type Sums = BTreeMap<&'static str, Sum>;

fn sums(cores: &[CoreFacts], label: fn(RequestKind) -> &'static str) -> Sums {
    let mut sums = Sums::new();
    for ApiFacts { kind, requests, request_bytes, response_bytes, times } in cores.iter().flat_map(|core| &core.apis) {
        let sum = sums.entry(label(*kind)).or_default();
        sum.requests += requests;
        sum.request_bytes += request_bytes;
        sum.response_bytes += response_bytes;
        sum.times.add(times);
    }
    sums
}

/// All cores together.
pub fn write(cores: &[CoreFacts], recent: &mut Recent, out: &mut Text) {
    let by_api = sums(cores, |kind| kind.key().name());
    let by_kind = sums(cores, |kind| match kind {
        RequestKind::FollowerFetch => "FetchFollower",
        RequestKind::Api(ApiKey::Fetch) => "FetchConsumer",
        RequestKind::Api(key) => key.name(),
    });
    // Kafka counts each fetch twice: as Fetch, and by its sender.
    let as_in_kafka: BTreeMap<&str, &Sum> = by_api.iter().chain(&by_kind).map(|(name, sum)| (*name, sum)).collect();
    let (requests, help) = (REQUEST_METRICS.meter("RequestsPerSec"), "Completed requests, by API.");
    requests.write_own(out, help, |family| {
        by_api.iter().for_each(|(name, sum)| family.sample(&[("request", name)], sum.requests));
    });
    requests.write_jmx(out, help, |family| {
        as_in_kafka.iter().for_each(|(name, sum)| family.sample(&[("request", name)], sum.requests));
    });
    let bytes: [(&str, &str, fn(&Sum) -> u64); 2] = [
        ("kafka_network_requestmetrics_requestbytes_total", "Request bytes received, by API.", |s| s.request_bytes),
        ("kafka_network_requestmetrics_responsebytes_total", "Response bytes sent, by API.", |s| s.response_bytes),
    ];
    for (name, help, value) in bytes {
        let mut family = out.family(name, Kind::Counter, help);
        by_api.iter().for_each(|(name, sum)| family.sample(&[("request", name)], value(sum)));
    }
    errors(cores, out);
    histograms(&by_api, &by_kind, out);
    if out.follows_jmx() {
        let total: Phase = ("TotalTimeMs", "Time from receiving a request to sending its response.", |it| &it.total);
        for (name, help, times) in PHASES.into_iter().chain([total]) {
            let all: Vec<_> = as_in_kafka.iter().map(|(request, sum)| (Some(*request), times(&sum.times))).collect();
            recent.write_percentiles(out, REQUEST_METRICS.histogram(name), help, &all);
        }
        queue_sizes(&by_api, recent, out);
    }
}

fn errors(cores: &[CoreFacts], out: &mut Text) {
    let mut errors: BTreeMap<(ApiKey, i16), u64> = BTreeMap::new();
    for (key, error, count) in cores.iter().flat_map(|core| &core.errors) {
        *errors.entry((*key, *error)).or_default() += count;
    }
    let help = "Error codes in responses, counted once per partition or resource.";
    REQUEST_METRICS.meter("ErrorsPerSec").write(out, help, |family| {
        for ((key, error), count) in &errors {
            let error = ErrorCode::from_code(*error).map_or("UNKNOWN", ErrorCode::name);
            family.sample(&[("request", &key.name()), ("error", &error)], count);
        }
    });
}

fn histograms(by_api: &Sums, by_kind: &Sums, out: &mut Text) {
    let help =
        "Time from receiving a request to sending its response (TotalTimeMs), including fetch waits, in seconds.";
    REQUEST_METRICS.histogram("TotalTimeMs").write_own(out, help, |family| {
        by_api.iter().for_each(|(name, sum)| distribution(family, &[("request", name)], &sum.times.total));
    });
    for (name, help, times) in PHASES {
        REQUEST_METRICS.histogram(name).write_own(out, &format!("{help} {name}, in seconds."), |family| {
            for (request, times) in by_kind.iter().map(|(request, sum)| (request, times(&sum.times))) {
                if WITH_BUCKETS.contains(request) {
                    distribution(family, &[("request", request)], times);
                } else {
                    family.sample_of("_bucket", &[("request", request), ("le", &"+Inf")], times.count());
                    family.sample_of("_sum", &[("request", request)], times.sum_ns as f64 / 1e9);
                    family.sample_of("_count", &[("request", request)], times.count());
                }
            }
        });
    }
}

/// By Little's law, the seconds that requests wait per second are the mean number that wait.
fn queue_sizes(by_api: &Sums, recent: &mut Recent, out: &mut Text) {
    let queues: [Phase; 2] = [
        ("RequestQueueSize", "Recent mean number of received requests that wait for their core.", |it| &it.queue),
        ("ResponseQueueSize", "Recent mean number of responses that wait for their connection.", |it| {
            &it.response_queue
        }),
    ];
    for (name, help, times) in queues {
        let size = recent.rate(name, by_api.values().map(|sum| times(&sum.times).sum_ns as f64 / 1e9).sum());
        REQUEST_CHANNEL.gauge(name).write_jmx_value(out, help, size);
    }
}

/// The samples of one histogram, in seconds.
pub fn distribution(family: &mut Family, labels: &[(&str, &dyn Display)], counted: &Distribution) {
    let mut below = 0;
    for (bucket, count) in counted.counts.iter().enumerate() {
        below += count;
        let bound = upper_bound_ns(bucket).map(|ns| ns as f64 / 1e9);
        let le = bound.map_or("+Inf".to_owned(), |bound| bound.to_string());
        let with_bound: Vec<(&str, &dyn Display)> =
            labels.iter().copied().chain([("le", &le as &dyn Display)]).collect();
        family.sample_of("_bucket", &with_bound, below);
    }
    family.sample_of("_sum", labels, counted.sum_ns as f64 / 1e9);
    family.sample_of("_count", labels, below);
}

/// The node's request budget.
pub fn write_budget(usage: RequestBudgetUsage, out: &mut Text) {
    let help = "Memory charged to requests in progress and unsent responses, in bytes.";
    out.gauge("corelog_request_memory_used_bytes", help, usage.used_bytes);
    out.gauge("corelog_request_memory_limit_bytes", "The value of corelog.request.memory.bytes.", usage.limit_bytes);
    out.counter(
        "corelog_requests_over_limit_total",
        "Requests refused for their size or for lack of memory.",
        usage.refused,
    );
}
