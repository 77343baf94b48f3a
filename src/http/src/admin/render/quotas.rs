//! Limit, usage and throttling of each quota bucket.

use super::mbean::MBeanType;
use super::recent::Recent;
use crate::admin::text::{Kind, Text};
use corelog_security::quota::{BucketUsage, QuotaType, QuotaUsage};

/// Buckets with series of their own: clients choose their ids.
pub const LISTED_MAX: usize = 1_000;

/// All quota metrics.
pub fn write(usage: &QuotaUsage, out: &mut Text) {
    out.gauge("corelog_quota_buckets", "Quota buckets in memory.", usage.bucket_count);
    let help = "Clients that got a shared bucket because there were too many buckets.";
    out.counter("corelog_quota_bucket_overflows_total", help, usage.overflows);
    let mut family = |name, kind, help, value: fn(&BucketUsage) -> f64| {
        let mut family = out.family(name, kind, help);
        for bucket in &usage.buckets {
            let (quota, [user, client_id, ip]) = (bucket.quota_type.key(), &bucket.names);
            family.sample(&[("quota", &quota), ("user", user), ("client_id", client_id), ("ip", ip)], value(bucket));
        }
    };
    family("corelog_quota_limit", Kind::Gauge, "The configured quota.", |it| it.limit);
    family(
        "corelog_quota_used_total",
        Kind::Counter,
        "Usage charged to the quota; its rate is comparable to corelog_quota_limit.",
        |it| it.used,
    );
    let help = "Throttled requests, or refused connections.";
    family("corelog_quota_throttled_total", Kind::Counter, help, |it| it.throttled as f64);
    let help = "Sum of the throttle times, in seconds.";
    family("corelog_quota_throttle_seconds_total", Kind::Counter, help, |it| it.throttle_time.as_secs_f64());
}

/// The recent usage and throttling of clients with a quota, as Kafka's MBeans have them.
pub fn write_recent(usage: &QuotaUsage, recent: &mut Recent, out: &mut Text) {
    for (quota_type, type_name, used) in [
        (QuotaType::Produce, "Produce", "byte-rate"),
        (QuotaType::Fetch, "Fetch", "byte-rate"),
        (QuotaType::Request, "Request", "request-time"),
    ] {
        let of = MBeanType("kafka.server", type_name);
        let buckets = || usage.buckets.iter().filter(|bucket| bucket.quota_type == quota_type);
        let mut rate = |what: &str, bucket: &BucketUsage, total: f64| {
            recent.rate_of_age(&format!("{type_name} {what} {:?}", bucket.names), total, None)
        };
        of.attribute(used).write_jmx(out, "Recent usage, in the unit of the quota.", |family| {
            for bucket in buckets() {
                if let Some(used) = rate("used", bucket, bucket.used) {
                    family.sample(&[("user", &bucket.names[0]), ("client_id", &bucket.names[1])], used);
                }
            }
        });
        of.attribute("throttle-time").write_jmx(out, "Mean of the recent throttle times, in milliseconds.", |family| {
            for bucket in buckets() {
                let ms = rate("time", bucket, bucket.throttle_time.as_secs_f64() * 1e3);
                if let Some((ms, throttled)) = ms.zip(rate("throttled", bucket, bucket.throttled as f64)) {
                    let mean_ms = if throttled > 0.0 { ms / throttled } else { 0.0 };
                    family.sample(&[("user", &bucket.names[0]), ("client_id", &bucket.names[1])], mean_ms);
                }
            }
        });
    }
}
