//! Limit, usage and throttling of each quota bucket.

use crate::admin::text::{Kind, Text};
use corelog_security::quota::{BucketUsage, QuotaUsage};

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
