//! Who a client is, as far as subscriptions may ask (`ClientMetricsInstanceMetadata`).

use corelog_base::{Uuid, footprint};

/// Texts that the client chooses are kept up to this length.
const TEXT_BYTES_MAX: usize = 255;

/// A client's attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientAttributes {
    /// The id it got, or made, for itself.
    pub instance_id: Uuid,
    /// `client.id`.
    pub client_id: String,
    /// What it called its library in ApiVersions; empty where it did not.
    pub software_name: String,
    /// The library's version.
    pub software_version: String,
    /// Its address.
    pub source_address: String,
    /// Its port.
    pub source_port: String,
}

impl ClientAttributes {
    /// The part of a client's text that is kept.
    pub fn shortened(text: &str) -> String {
        (0..=TEXT_BYTES_MAX).rev().find_map(|end| text.get(..end)).unwrap_or_default().to_owned()
    }

    /// What is kept of a client that a subscription matches.
    pub(super) fn kept(&self) -> Self {
        Self {
            instance_id: self.instance_id,
            client_id: Self::shortened(&self.client_id),
            software_name: Self::shortened(&self.software_name),
            software_version: Self::shortened(&self.software_version),
            source_address: self.source_address.clone(),
            source_port: self.source_port.clone(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let texts =
            [&self.client_id, &self.software_name, &self.software_version, &self.source_address, &self.source_port];
        footprint::block(size_of::<Self>()) + texts.iter().map(|text| footprint::text(text)).sum::<usize>()
    }

    /// An attribute by the name a pattern has for it; `instance_id` is the id's text.
    pub(super) fn get<'a>(&'a self, name: &str, instance_id: &'a str) -> Option<&'a str> {
        Some(match name {
            "client_instance_id" => instance_id,
            "client_id" => &self.client_id,
            "client_software_name" => &self.software_name,
            "client_software_version" => &self.software_version,
            "client_source_address" => &self.source_address,
            "client_source_port" => &self.source_port,
            _ => return None,
        })
    }
}
