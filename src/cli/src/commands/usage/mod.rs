//! The commands that show who uses the cluster.

pub mod by_prefix;
pub mod connections;

use super::partitions::reassign_partitions::brokers::registered;
use super::{Connect, Streams, ToolError};
use crate::client::ClientError;
use corelog_base::ErrorCode;
use corelog_cluster::usage::{ClusterUsage, UsageQuery, request};

/// Asks every registered broker.
fn collect(connect: &Connect, query: UsageQuery) -> Result<ClusterUsage, ToolError> {
    let (mut cluster, request) = (connect.cluster("corelog-usage")?, request(query));
    let brokers = registered(&mut cluster)?;
    let running = Vec::from_iter(brokers.iter().filter(|(_, broker)| !broker.fenced).map(|(id, _)| *id));
    let mut usage = ClusterUsage::default();
    for (id, response) in running.iter().zip(cluster.ask_brokers(&running, &request)) {
        match response.and_then(|it| ClientError::check(it.error_code, None).map(|()| it.usage)) {
            Err(denied @ ClientError::Broker(ErrorCode::ClusterAuthorizationFailed, _)) => return Err(denied.into()),
            report => usage.add(*id, report),
        }
    }
    brokers.iter().filter(|(_, broker)| broker.fenced).for_each(|(id, _)| usage.add(*id, Err("it is not running.")));
    Ok(usage)
}

/// Sums that lack a broker are too low, so they end with exit code 1.
fn report_gaps(usage: &ClusterUsage, streams: &mut Streams<'_>) -> Result<(), ToolError> {
    streams.document().flush()?;
    usage.gaps.iter().try_for_each(|gap| writeln!(streams.err, "{gap}"))?;
    if usage.gaps.is_empty() { Ok(()) } else { Err(ToolError::Exit(1)) }
}
