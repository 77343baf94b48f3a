//! Google Cloud Storage, through its XML API.

use super::client::{Client, http_options, parse_endpoint, retries};
use super::explain::Explainer;
use crate::config::{GcsConfig, StoreConfig};
use object_store::gcp::GoogleCloudStorageBuilder;
use std::sync::Arc;

pub(super) fn connect(config: &StoreConfig, gcs: &GcsConfig, explainer: Arc<Explainer>) -> Result<Client, String> {
    let builder = match (&gcs.credentials_json, &gcs.credentials_path) {
        (Some(json), _) => GoogleCloudStorageBuilder::new().with_service_account_key(json),
        (None, Some(path)) => GoogleCloudStorageBuilder::new().with_application_credentials(path),
        // Unlike `with_skip_signature`, this keeps every kind of request from looking for credentials.
        (None, None) if gcs.anonymous => {
            GoogleCloudStorageBuilder::new().with_bearer_token("").with_skip_signature(true)
        }
        (None, None) => GoogleCloudStorageBuilder::from_env(),
    };
    let endpoint = config.endpoint.as_ref().map(|text| parse_endpoint(text, &config.names.endpoint)).transpose()?;
    let mut builder = builder
        .with_bucket_name(&config.bucket)
        .with_retry(retries())
        .with_client_options(http_options(config, endpoint.as_ref()));
    if let Some(endpoint) = endpoint {
        builder = builder.with_base_url(endpoint.as_str().trim_end_matches('/'));
    }
    let store = builder.build().map_err(|error| {
        // The error of a JSON parser may quote the key.
        let cause = explainer.cause(&error);
        let cause = cause.split(['"', '`']).next().unwrap_or_default().trim_end();
        format!("Cannot use the credentials for Google Cloud Storage: {cause}. Check {}", config.names.credentials)
    })?;
    Ok(Client::new(store, explainer))
}
