//! Writes a version by which a standalone node can tell at its start that its disk is from a snapshot.

use bytes::Bytes;
use corelog_base::TimestampMs;
use corelog_log_dirs::catalog_time;
use corelog_remote_storage::catalog::{Series, Stored};
use corelog_remote_storage::{RemoteStorage, StorageError};
use corelog_ring::runtime;
use corelog_server::local::LocalNode;

pub(super) async fn write_version(
    node: &LocalNode,
    series: &mut Series,
    storage: &RemoteStorage,
    generation: u32,
    content: Bytes,
) -> Result<(), StorageError> {
    let written_at_ms = series.next_written_at(storage, node.now().wall.0).await?;
    if !node.is_member() {
        let dir = node.shared().config.metadata_log_dir.clone();
        runtime::blocking(move || catalog_time::advance(&dir, TimestampMs(written_at_ms))).await;
    }
    series.write(storage, Stored { generation, written_at_ms, content }).await
}
