//! Start and stop of a standalone node, which leads its own metadata log and registers itself there.

use super::startup::{self, Startup};
use super::{Failure, stop};
use crate::shard::log_dir_moves::cordon_at_start;
use crate::shard::maintenance::sweep_delegation_tokens;
use crate::shard::remote::CatalogCheck;
use crate::shard::replication::until_leaders_resumed;
use crate::shard::{Ending, Shard, SharedServices, change_metadata};
use corelog_base::ErrorCode;
use corelog_cluster::controller::{BrokerStart, assign_directories, register_broker, shut_down_broker, unfence_broker};
use corelog_log_dirs::restored_backup::RestoredBackup;
use corelog_log_dirs::{KnownDirs, MissingPartitions};
use corelog_metadata::store::{MetadataLog, Peeked, StoreConfig, StoreError};
use corelog_metadata::{BrokerEndpoint, MetadataDelta, MetadataImage};
use corelog_ring::{clock, runtime};
use std::rc::Rc;
use std::sync::Arc;

/// Starts, serves and stops.
pub async fn run(shard: &Rc<Shard>, startup: Startup) -> Ending {
    let ending = match start(shard, startup).await {
        Ok(()) => shard.until_end().await,
        Err(Failure(why)) => Ending::Failed(why),
    };
    shard.local_services.stop().await;
    stop::stop_serving(shard).await;
    let clean = stop::close_logs(shard).await && !matches!(ending, Ending::Failed(_));
    let broker_epoch = shard.image().broker(shard.shared.identity.node_id).map_or(-1, |broker| broker.epoch);
    let metadata_closed = match shard.metadata_writer.release_log().await {
        Some(log) => close(shard, log, clean)
            .await
            .map_err(|e| tracing::error!(error = %e, "closing the metadata log failed"))
            .is_ok(),
        None => false,
    };
    stop::finish(shard, (clean && metadata_closed).then_some(broker_epoch)).await;
    ending
}

/// Opens everything and serves. Returns early when the broker is asked to stop meanwhile.
async fn start(shard: &Rc<Shard>, mut startup: Startup) -> Result<(), Failure> {
    startup::begin(shard, &startup).await?;
    let Some(log) = startup::open_metadata_log(shard, startup.peeked.take(), open).await else { return Ok(()) };
    let mut log = log.map_err(|error| Failure(error.to_string()))?;
    record_restore(shard, &mut log).await?;
    let image = Arc::new(log.image().clone());
    let catalog_check = CatalogCheck::begin(shard, &image).await;
    shard.metadata_writer.set_log(log);
    keep_missing_partitions(shard, &image, std::mem::take(&mut startup.known_dirs)).await;
    if !startup::open_logs(shard, &image).await {
        return Ok(());
    }
    let delta = Arc::new(MetadataDelta::all_of(&image));
    shard.metadata_writer.publish(shard, image, delta).await;
    let Some(registered) = register(shard).await else { return Ok(()) };
    registered.map_err(|error| Failure(format!("this broker cannot be registered in the metadata log: {error}")))?;
    if let Some(check) = catalog_check {
        check.spawn(shard);
    }
    cordon_at_start(shard);
    startup.listen(shard).await?;
    // Not in the background: it takes the turn of the metadata writer, which requests wait for.
    runtime::spawn(sweep_delegation_tokens(shard.clone())).detach();
    runtime::spawn(super::stalled_dirs::report_stalled_dirs(shard.clone())).detach();
    // A script that waits for readiness expects its first write to succeed.
    if startup::unless_ending(shard, until_leaders_resumed(shard)).await.is_some() {
        startup.announce_ready(shard);
    }
    Ok(())
}

/// Before any log is opened, so that retention finds the hold.
async fn record_restore(shard: &Shard, log: &mut MetadataLog) -> Result<(), Failure> {
    let Some(restored) = startup::restored_backup(shard).await? else { return Ok(()) };
    let (now, dir) = (clock::now(), shard.shared.config.metadata_log_dir.clone());
    let records = restored.records(log.image(), now.wall);
    if !records.is_empty() {
        log.append(records, now).await.map_err(|error| Failure(format!("cannot record the restore: {error}")))?;
    }
    runtime::blocking(move || RestoredBackup::remove(&dir)).await;
    Ok(())
}

/// Partitions whose log directory is not here are not begun anew: they are offline.
async fn keep_missing_partitions(shard: &Rc<Shard>, image: &Arc<MetadataImage>, known: KnownDirs) {
    let (shared, image) = (shard.shared.clone(), image.clone());
    let find = move || {
        let found = MissingPartitions::find(&image, shared.identity.node_id, &shared.log_dirs, &known);
        found.tell(&shared.config, &shared.identity.cluster_id, &shared.log_dirs, &known);
        shared.log_dirs.set_missing(found.missing);
    };
    runtime::blocking(find).await;
}

/// Reads what there is and begins a new epoch with this node as leader.
/// `peeked` is what the checks before the start read.
async fn open(config: StoreConfig, peeked: Option<Peeked>) -> Result<MetadataLog, StoreError> {
    let now = clock::now();
    let replayed = runtime::blocking(move || MetadataLog::replay(config, now, peeked)).await?;
    replayed.lead(clock::now()).await
}

/// Registers this start of the broker, fenced, then unfences it and has it lead its partitions: its epoch is the
/// offset of its own registration (KIP-631). `None` if it has to end meanwhile.
async fn register(shard: &Rc<Shard>) -> Option<Result<(), ErrorCode>> {
    let node = shard.shared.identity.node_id;
    let fenced = async || {
        let (start, dirs) = (broker_start(&shard.shared), shard.shared.log_dirs.clone());
        // Before the directories are registered: where each log lies decides later which directory is missed.
        change_metadata(shard, move |image, _| assign_directories(image, node, |name| dirs.directory_id(name))).await?;
        change_metadata(shard, move |image, now| register_broker(image, &start, now.next_offset)).await
    };
    let unfence = async || change_metadata(shard, move |image, _| unfence_broker(image, node)).await;
    // Any other failure of the metadata log has the same code, but also ends the broker.
    let lacks_resources = |error: &ErrorCode| *error == ErrorCode::KafkaStorageError;
    let dir = &shard.shared.config.metadata_log_dir;
    match startup::retry_while_full(shard, dir, lacks_resources, fenced).await? {
        Ok(_epoch) => startup::retry_while_full(shard, dir, lacks_resources, unfence).await,
        Err(error) => Some(Err(error)),
    }
}

/// What this start of the broker registers.
pub fn broker_start(shared: &SharedServices) -> BrokerStart {
    let protocol = |listener: &str| {
        shared.config.listeners.advertised.iter().find(|l| l.name == listener).map_or(0, |l| l.protocol.id())
    };
    let endpoint = |e: &crate::shard::Endpoint| BrokerEndpoint {
        listener: e.listener.clone(),
        host: e.host.clone(),
        port: e.port,
        security_protocol: protocol(&e.listener),
    };
    BrokerStart {
        id: shared.identity.node_id,
        incarnation_id: shared.identity.incarnation_id,
        endpoints: shared.endpoints.iter().map(endpoint).collect(),
        rack: shared.config.node.rack.clone(),
        log_dirs: shared.identity.directory_ids.clone(),
    }
}

/// The last words of a clean stop: this broker leads nothing and is fenced. Nobody is told, as nobody serves any more.
async fn hand_over(shard: &Shard, log: &mut MetadataLog) -> Result<(), StoreError> {
    let decision = shut_down_broker(log.image(), shard.shared.identity.node_id);
    if !decision.records.is_empty() {
        log.append(decision.records, clock::now()).await?;
    }
    Ok(())
}

async fn close(shard: &Shard, mut log: MetadataLog, clean: bool) -> Result<(), StoreError> {
    if clean {
        hand_over(shard, &mut log).await?;
    }
    runtime::blocking(move || log.close()).await.map(drop)
}
