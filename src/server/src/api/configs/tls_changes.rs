//! Changes of `ssl.*` keys. The stores are loaded before the change is stored, which the controller cannot do: it reads
//! no files.

use crate::shard::Shard;
use corelog_base::ErrorCode;
use corelog_cluster::controller::{AlterContext, Alteration, Refusal, alter_configs};
use corelog_config::LiveSettings;
use corelog_metadata::{MetadataRecord, ResourceType};
use corelog_ring::runtime;
use corelog_security::outbound::Outbound;
use corelog_security::tls::{TlsListeners, client_config};

/// Whether `alteration` may change the certificates of this broker. Setting the same path again counts: it reloads.
pub fn concerns_tls(alteration: &Alteration) -> bool {
    ResourceType::of(alteration.resource_type) == Some(ResourceType::Broker)
        && !alteration.resource_name.is_empty()
        && (alteration.replaces_all || alteration.changes.iter().any(|change| change.key.contains("ssl.")))
}

/// Refuses `alteration` where a listener could not go on with the stores that it names.
pub async fn check(shard: &Shard, alteration: &Alteration) -> Result<(), Refusal> {
    if !concerns_tls(alteration) {
        return Ok(());
    }
    let Some(live) = settings_after(shard, alteration) else { return Ok(()) };
    let (shared, config) = (shard.shared.clone(), &shard.shared.config);
    let before = TlsListeners::settings(&config.listeners, &shard.live());
    let mut after = TlsListeners::settings(&config.listeners, &live);
    // Another listener's broken file must not stand in the way.
    after.retain(|listener, settings| {
        before.get(listener) != Some(settings) || alteration.changes.iter().any(|change| settings.sets(&change.key))
    });
    let of_controllers = Outbound::controller_tls_settings(config, &live)
        .filter(|settings| Some(settings) != Outbound::controller_tls_settings(config, &shard.live()).as_ref());
    let load = move || {
        after
            .iter()
            .try_for_each(|(listener, settings)| shared.tls.load(listener, settings).map(drop))
            .map_err(|error| error.to_string())?;
        of_controllers
            .iter()
            .try_for_each(|settings| client_config(settings).map(drop))
            .map_err(|error| error.to_string())
    };
    runtime::blocking(load).await.map_err(|why| Refusal { code: ErrorCode::InvalidRequest, message: Some(why) })
}

/// This broker's settings as they would be after `alteration`; `None` where the controller will refuse it and say why.
pub fn settings_after(shard: &Shard, alteration: &Alteration) -> Option<LiveSettings> {
    let image = shard.image();
    let (config, node) = (&*shard.shared.config, shard.shared.identity.node_id);
    let decision = alter_configs(&image, std::slice::from_ref(alteration), false, AlterContext { config, node });
    if decision.response.iter().any(Result::is_err) {
        return None;
    }
    let (own, all) = image.broker_configs(node);
    let mut own = (*own).clone();
    for record in decision.records {
        let MetadataRecord::Config(record) = record else { continue };
        match &record.value {
            Some(value) => own.insert(record.name.to_string(), value.to_string()),
            None => own.remove(&*record.name),
        };
    }
    Some(LiveSettings::new(config, &own, &all))
}
