//! Kafka's MBeans, and the name that each value of `corelog.metrics.names` gives them.
//!
//! A metric is described once, as Kafka registers it. corelog's own name is always written, so that its dashboard, its alert
//! rules and `corelog top` work under every naming. A gauge that is called the same everywhere needs no description.

use crate::admin::text::{Family, Kind, Text};
use corelog_config::MetricNames;
use std::fmt::Display;

/// The domain and the `type` of some MBeans.
#[derive(Clone, Copy)]
pub struct MBeanType(pub &'static str, pub &'static str);

/// One attribute of an MBean.
#[derive(Clone, Copy)]
pub struct MBean {
    of: MBeanType,
    name: &'static str,
    attribute: Attribute,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Attribute {
    /// Of a gauge.
    Value,
    /// Of a meter or a histogram.
    Count,
    /// Of a meter.
    Rate,
    /// Of a histogram, in milliseconds. corelog's own name is that of a Prometheus histogram in seconds.
    Percentiles,
    /// Kafka's own metrics library has one MBean for each type, whose attributes have the metrics' names.
    Named,
}

impl MBeanType {
    pub const fn gauge(self, name: &'static str) -> MBean {
        MBean { of: self, name, attribute: Attribute::Value }
    }

    /// The count of a meter.
    pub const fn meter(self, name: &'static str) -> MBean {
        MBean { of: self, name, attribute: Attribute::Count }
    }

    /// The rate of a meter.
    pub const fn meter_rate(self, name: &'static str) -> MBean {
        MBean { of: self, name, attribute: Attribute::Rate }
    }

    pub const fn histogram(self, name: &'static str) -> MBean {
        MBean { of: self, name, attribute: Attribute::Percentiles }
    }

    /// An attribute of the type's only MBean.
    pub const fn attribute(self, name: &'static str) -> MBean {
        MBean { of: self, name, attribute: Attribute::Named }
    }
}

/// How a family is written.
struct Naming {
    name: String,
    kind: Kind,
    label_name: fn(&str) -> &str,
}

impl MBean {
    /// The count of this histogram.
    pub fn count(self) -> Self {
        Self { attribute: Attribute::Count, ..self }
    }

    /// Writes the family under corelog's name and under the selected one.
    pub fn write(self, out: &mut Text, help: &str, samples: impl Fn(&mut Family)) {
        self.write_own(out, help, &samples);
        self.write_jmx(out, help, &samples);
    }

    /// As [`Self::write`], with at most one sample.
    pub fn write_value(self, out: &mut Text, help: &str, value: Option<impl Display>) {
        self.write(out, help, |family| value.iter().for_each(|value| family.sample(&[], value)));
    }

    /// Writes the family under corelog's name, unless the selected naming uses that name.
    pub fn write_own(self, out: &mut Text, help: &str, samples: impl FnOnce(&mut Family)) {
        let own = corelog(self);
        let is_taken = |jmx: Naming| jmx.name == own.name;
        if !self.jmx_naming(out.names()).is_some_and(is_taken) {
            samples(&mut out.family(&own.name, own.kind, help));
        }
    }

    /// Writes the family under the name of the selected JMX exporter rules, if they export it.
    pub fn write_jmx(self, out: &mut Text, help: &str, samples: impl FnOnce(&mut Family)) {
        if let Some(Naming { name, kind, label_name }) = self.jmx_naming(out.names()) {
            samples(&mut out.family(&name, kind, help).with_label_names(label_name));
        }
    }

    /// As [`Self::write_jmx`], with at most one sample.
    pub fn write_jmx_value(self, out: &mut Text, help: &str, value: Option<impl Display>) {
        self.write_jmx(out, help, |family| value.iter().for_each(|value| family.sample(&[], value)));
    }

    /// Whether the selected rules give this histogram's count the name of its percentiles.
    pub fn shares_name_with_count(self, names: MetricNames) -> bool {
        self.jmx_naming(names).map(|it| it.name) == self.count().jmx_naming(names).map(|it| it.name)
    }

    fn jmx_naming(self, names: MetricNames) -> Option<Naming> {
        match names {
            MetricNames::Corelog => None,
            MetricNames::Strimzi => strimzi(self),
            MetricNames::Confluent => confluent(self),
        }
    }

    /// Domain, type and name in the characters of a metric's name.
    fn joined(self, type_name: &str, name: &str) -> String {
        format!("{}_{type_name}_{name}", self.of.0).to_ascii_lowercase().replace(['.', '-'], "_")
    }
}

impl Display for MBean {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:type={},name={}", self.of.0, self.of.1, self.name)
    }
}

fn corelog(mbean: MBean) -> Naming {
    let MBean { of: MBeanType(_, type_name), name, attribute } = mbean;
    let (name, kind) = match attribute {
        Attribute::Count => (format!("{}_total", name.trim_end_matches("PerSec")), Kind::Counter),
        Attribute::Percentiles => (format!("{}_seconds", name.trim_end_matches("Ms")), Kind::Histogram),
        Attribute::Named if name.ends_with("-total") => (name.to_owned(), Kind::Counter),
        Attribute::Value | Attribute::Rate | Attribute::Named => (name.to_owned(), Kind::Gauge),
    };
    Naming { name: mbean.joined(type_name, &name), kind, label_name: |label| label }
}

/// The names of Strimzi's `kafka-metrics.yaml` with JMX exporter 1.x, which ends the name of every counter in `_total`.
fn strimzi(mbean: MBean) -> Option<Naming> {
    let MBean { of: MBeanType(_, type_name), name, attribute } = mbean;
    let type_name = match type_name {
        "raft-metrics" | "raft-channel-metrics" | "broker-metadata-metrics" => type_name.replace('-', ""),
        "socket-server-metrics" => type_name.to_owned(),
        _ if attribute == Attribute::Named => return None,
        _ => type_name.to_owned(),
    };
    let label_name: fn(&str) -> &str = if name == "current-state" { |_| "current_state" } else { |label| label };
    let (name, kind) = match attribute {
        Attribute::Count if name.ends_with("PerSec") => (name.replace("PerSec", "_total"), Kind::Counter),
        Attribute::Count => (format!("{name}_count_total"), Kind::Counter),
        Attribute::Value | Attribute::Rate => (name.replace("Percent", "_percent"), Kind::Gauge),
        Attribute::Named if name == "connections" => ("connections_software".to_owned(), Kind::Gauge),
        Attribute::Named if name.ends_with("-max") => (format!("{name}_total"), Kind::Untyped),
        Attribute::Named if name.ends_with("-total") => (name.to_owned(), Kind::Counter),
        Attribute::Named | Attribute::Percentiles => (name.to_owned(), Kind::Gauge),
    };
    Some(Naming { name: mbean.joined(&type_name, &name), kind, label_name })
}

/// The names of `kafka_broker.yml` in Confluent's jmx-monitoring-stacks with JMX exporter 1.x, which takes `_total` off
/// the name of a gauge.
fn confluent(mbean: MBean) -> Option<Naming> {
    let MBean { of: MBeanType(_, type_name), name, attribute } = mbean;
    let type_name = match type_name {
        "socket-server-metrics" => "socketservermetrics",
        "raft-metrics" | "Produce" | "Fetch" | "Request" => type_name,
        _ if attribute == Attribute::Named => return None,
        _ => type_name,
    };
    let (name, kind) = match attribute {
        Attribute::Count | Attribute::Percentiles => (name.to_owned(), Kind::Untyped),
        Attribute::Rate => (format!("{name}_oneminuterate"), Kind::Gauge),
        Attribute::Named if name.ends_with("-total") => (name.replace("-total", ""), Kind::Untyped),
        Attribute::Value | Attribute::Named => (name.to_owned(), Kind::Gauge),
    };
    let label_name: fn(&str) -> &str = |label| match label {
        "ackType" => "acktype",
        "clientId" => "clientid",
        "clientSoftwareName" => "client_software_name",
        "clientSoftwareVersion" => "client_software_version",
        "logDirectory" => "logdirectory",
        "networkProcessor" => "network_processor",
        other => other,
    };
    Some(Naming { name: mbean.joined(type_name, &name), kind, label_name })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The second and third names are those that the JMX exporter 1.0.1 gave on Apache Kafka 4.3.1.
    #[test]
    fn each_naming_spells_each_kind_of_attribute() {
        let of = |type_name| MBeanType("kafka.server", type_name);
        let time = of("T").histogram("LocalTimeMs");
        let (raft, socket) = (of("raft-metrics"), of("socket-server-metrics"));
        for (mbean, expected) in [
            (of("T").gauge("linux-disk-read-bytes"), ["t_linux_disk_read_bytes"; 3]),
            (of("T").meter("BytesInPerSec"), ["t_bytesin_total", "t_bytesin_total", "t_bytesinpersec"]),
            (of("T").gauge("IdlePercent"), ["t_idlepercent", "t_idle_percent", "t_idlepercent"]),
            (of("T").meter_rate("IdlePercent"), ["t_idlepercent", "t_idle_percent", "t_idlepercent_oneminuterate"]),
            (time, ["t_localtime_seconds", "t_localtimems", "t_localtimems"]),
            (time.count(), ["t_localtimems_total", "t_localtimems_count_total", "t_localtimems"]),
            (raft.attribute("x-max"), ["raft_metrics_x_max", "raftmetrics_x_max_total", "raft_metrics_x_max"]),
            (
                socket.attribute("x-total"),
                ["socket_server_metrics_x_total", "socket_server_metrics_x_total", "socketservermetrics_x"],
            ),
            (
                of("broker-metadata-metrics").attribute("x"),
                ["broker_metadata_metrics_x", "brokermetadatametrics_x", ""],
            ),
            (of("Fetch").attribute("byte-rate"), ["fetch_byte_rate", "", "fetch_byte_rate"]),
        ] {
            let names = [Some(corelog(mbean)), strimzi(mbean), confluent(mbean)];
            assert_eq!(
                names.map(|it| it.map_or_else(String::new, |it| it.name.replace("kafka_server_", ""))),
                expected
            );
        }
    }
}
