//! A node's `/usage`: the busiest users, client ids and topics of the whole cluster.

use serde::Deserialize;

#[derive(Deserialize)]
pub struct Usage {
    pub user: Vec<Row>,
    pub client: Vec<Row>,
    pub topic: Vec<Row>,
}

#[derive(Deserialize)]
pub struct Row {
    pub user: String,
    pub client_id: String,
    pub topic: Option<String>,
    pub connections: f64,
    pub disk_bytes: f64,
    pub request_rate: f64,
    pub in_rate: f64,
    pub out_rate: f64,
}
