//! Metrics pushed by clients (KIP-714). Clients choose the names and labels, so both are exported as label values.

use crate::admin::text::{Kind, Text};
use corelog_server::monitor::CoreFacts;

/// All cores together.
pub fn write(cores: &[CoreFacts], out: &mut Text) {
    let instances: usize = cores.iter().map(|core| core.client_instances).sum();
    out.gauge("kafka_server_clientmetrics_clientmetricsinstancecount", "Clients that push their metrics.", instances);
    let left_out: usize = cores.iter().map(|core| core.client_series_left_out).sum();
    out.gauge(
        "corelog_metrics_client_series_left_out",
        "Client metric series omitted because the series limit was reached.",
        left_out,
    );
    let help = "Latest value of a metric pushed by a client; the client's labels are joined into one label.";
    let mut family = out.family("corelog_client_metric", Kind::Gauge, help);
    for it in cores.iter().flat_map(|core| &core.client_series) {
        let labels: [(&str, &dyn std::fmt::Display); 5] = [
            ("client_id", &it.client_id),
            ("client_instance_id", &it.instance_id),
            ("client_software", &it.software),
            ("metric", &it.metric),
            ("labels", &it.labels),
        ];
        family.sample(&labels, it.value);
    }
}
