//! The warnings about the cluster that `/health` lists.

use crate::admin::text::{Kind, Text};
use corelog_cluster::health::Problem;
use corelog_server::monitor::ClusterHealth;

pub fn write(health: &ClusterHealth, out: &mut Text) {
    let help = "1 while this node sees the problem in its cluster; /health has the details and the remedy.";
    let mut family = out.family("corelog_cluster_warning", Kind::Gauge, help);
    for problem in Problem::ALL {
        family.sample(&[("problem", &problem.name())], u8::from(health.has(problem)));
    }
}
