//! Removes expired delegation tokens from the metadata.

use crate::shard::Shard;
use crate::shard::changes::change_metadata;
use corelog_cluster::controller::delegation_tokens;
use corelog_ring::runtime;
use std::rc::Rc;
use std::time::Duration;

/// Sweeps every `delegation.token.expiry.check.interval.ms`, where tokens are enabled. Runs on the first core.
pub async fn sweep_delegation_tokens(shard: Rc<Shard>) {
    let Some(config) = shard.shared.sasl.tokens.clone() else { return };
    loop {
        runtime::sleep(Duration::from_millis(config.sweep_interval_ms)).await;
        while let Ok(removed @ 1..) =
            change_metadata(&shard, |image, at| delegation_tokens::sweep(image, at.now.wall)).await
        {
            tracing::info!("removed {removed} expired delegation tokens");
        }
    }
}
