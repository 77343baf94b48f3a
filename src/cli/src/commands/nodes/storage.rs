//! `--output json` for the describing commands of `corelog storage`, two of which `corelog features` has too.

use crate::commands::print::{array, int, number, string, text};
use crate::storage::StorageCommand;
use corelog_config::{Config, ConfigError};
use corelog_log_dirs::features::Release;
use corelog_log_dirs::{MetadataInfo, feature_levels, inspect, random_uuid};
use corelog_metadata::image::METADATA_VERSION;
use corelog_protocol::json::Json;
use std::path::Path;

/// The JSON, and whether the exit code is 0.
///
/// # Errors
/// An invalid argument, or a command that describes nothing.
pub fn storage_json(
    command: &StorageCommand,
    load: &dyn Fn(&Path) -> Result<Config, ConfigError>,
) -> Result<(Json, bool), String> {
    match command {
        StorageCommand::Info(file) => Ok(info(&load(&file.config).map_err(|error| error.to_string())?)),
        StorageCommand::VersionMapping(given) => Ok((version_mapping(given.release_version.as_deref())?, true)),
        StorageCommand::FeatureDependencies(given) => Ok((dependencies(&given.feature)?, true)),
        StorageCommand::RandomUuid => Ok((string(random_uuid()), true)),
        StorageCommand::MetadataInfo(file) => {
            let config = load(&file.config).map_err(|error| error.to_string())?;
            Ok((metadata_info(&MetadataInfo::read(&config).map_err(|error| error.to_string())?), true))
        }
        StorageCommand::RecoverQuorum(_) => Err("recover-quorum has no JSON output; metadata-info has.".into()),
        StorageCommand::TakeOwnership(_) => Err("take-ownership has no JSON output.".into()),
        StorageCommand::Format(_) => Err("format has no JSON output; run info --output json after it.".into()),
    }
}

fn metadata_info(info: &MetadataInfo) -> Json {
    let end = info.log.log_end();
    Json::Object(vec![
        ("metadataLog", string(info.dir.display())),
        ("clusterId", string(&info.meta.cluster_id)),
        ("nodeId", int(info.meta.node_id)),
        ("state", string(info.state())),
        ("lastEpoch", int(end.epoch.0)),
        ("logEndOffset", int(end.offset.0)),
        ("voters", array(&info.log.voters(), |id| int(*id))),
        ("topics", int(info.log.image().topic_count() as i64)),
        ("unreadable", text(info.log.torn.as_deref())),
    ])
}

fn info(config: &Config) -> (Json, bool) {
    let found = inspect(config);
    let directories = array(&found.directories, |path| {
        let meta = found.formatted.iter().find(|(formatted, _)| formatted == path).map(|(_, meta)| meta);
        Json::Object(vec![
            ("path", string(path)),
            ("clusterId", text(meta.map(|it| &*it.cluster_id))),
            ("nodeId", number(meta.map(|it| it.node_id))),
            ("directoryId", meta.and_then(|it| it.directory_id).map_or(Json::Null, string)),
        ])
    });
    (
        Json::Object(vec![("directories", directories), ("problems", array(&found.problems, string))]),
        found.problems.is_empty(),
    )
}

fn levels(levels: impl Iterator<Item = (&'static str, i16)>) -> Json {
    Json::Object(levels.map(|(feature, level)| (feature, int(level))).collect())
}

pub fn version_mapping(release: Option<&str>) -> Result<Json, String> {
    let release = release.map_or(Ok(Release::DEFAULT), Release::by_name).map_err(|error| error.to_string())?;
    Ok(levels([(METADATA_VERSION, release.level)].into_iter().chain(feature_levels::levels_of(release))))
}

pub fn dependencies(features: &[String]) -> Result<Json, String> {
    let mut items = Vec::new();
    for given in features {
        // Refuses unknown features and levels.
        feature_levels::dependencies(given).map_err(|error| error.to_string())?;
        let (feature, level) = feature_levels::name_and_level(given).map_err(|error| error.to_string())?;
        let requires = levels(feature_levels::requirements(feature, level));
        items.push(Json::Object(vec![("feature", string(feature)), ("level", int(level)), ("requires", requires)]));
    }
    Ok(Json::Array(items))
}
