//! Against scripted nodes on loopback. Real nodes, TLS and SASL are in tests/scenarios/cluster/.

use super::*;
use corelog_base::ErrorCode;
use corelog_base::local::join_all;
use corelog_protocol::messages::api_versions_response::ApiVersion;
use corelog_protocol::messages::{ApiVersionsResponse, EnvelopeRequest, EnvelopeResponse};
use corelog_protocol::{ApiKey, Message, encode_to_bytes};
use corelog_ring::net::{self, Listener, ListenerOptions, Stream};
use corelog_ring::runtime::{Task, block_on_test};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(20);

/// What a node does with a request.
enum Reaction {
    Send(Vec<u8>),
    SendAndClose(Vec<u8>),
    Ignore,
}

/// Gets the number of earlier Envelope requests, and the correlation id.
type Script = dyn Fn(usize, &[u8]) -> Reaction;

#[derive(Default)]
struct Counts {
    connections: Cell<usize>,
    requests: Cell<usize>,
}

struct Server {
    node: Node,
    counts: Rc<Counts>,
    _accepting: Task<()>,
}

impl Server {
    fn new(script: impl Fn(usize, &[u8]) -> Reaction + 'static) -> Self {
        let listener = Listener::bind(([127, 0, 0, 1], 0).into(), ListenerOptions::default()).unwrap();
        let node = Node { id: BrokerId(7), host: "localhost".into(), port: listener.local_addr().unwrap().port() };
        let (script, counts) = (Rc::new(script), Rc::<Counts>::default());
        let counted = counts.clone();
        let accepting = runtime::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                counted.connections.update(|n| n + 1);
                runtime::spawn(serve(stream, script.clone(), counted.clone())).detach();
            }
        });
        Self { node, counts, _accepting: accepting }
    }

    async fn until_asked(&self) {
        while self.counts.requests.get() == 0 {
            runtime::sleep(Duration::from_millis(1)).await;
        }
    }
}

async fn serve(stream: Stream, script: Rc<Script>, counts: Rc<Counts>) -> Option<()> {
    let ranges =
        [(ApiKey::Envelope, 0, 0), (ApiKey::Fetch, 4, 17), (ApiKey::Produce, 3, 99), (ApiKey::Metadata, 98, 99)];
    let api_keys =
        ranges.map(|(api, min_version, max_version)| ApiVersion { api_key: api as i16, min_version, max_version });
    let versions = ApiVersionsResponse { api_keys: api_keys.into(), ..Default::default() };
    let request = stream.recv().await.ok()?;
    stream.send_one(frame(request.get(8..12)?, &versions, 3).into()).await.ok()?;
    loop {
        let request = stream.recv().await.ok()?;
        let id = request.get(8..12)?;
        match script(counts.requests.replace(counts.requests.get() + 1), id) {
            Reaction::Send(bytes) => stream.send_one(bytes.into()).await.ok()?,
            Reaction::SendAndClose(bytes) => return stream.send(vec![bytes.into()]).await.ok(),
            Reaction::Ignore => {}
        }
    }
}

fn frame(header: &[u8], body: &impl Message, version: i16) -> Vec<u8> {
    let body = encode_to_bytes(body, version).unwrap();
    [&((header.len() + body.len()) as i32).to_be_bytes(), header, &body].concat()
}

fn response(id: &[u8], error: ErrorCode, bytes: usize) -> Vec<u8> {
    let body = EnvelopeResponse { error_code: error.code(), response_data: Some(vec![9; bytes].into()) };
    frame(&[id, &[0]].concat(), &body, 0)
}

fn ok(id: &[u8], bytes: usize) -> Reaction {
    Reaction::Send(response(id, ErrorCode::None, bytes))
}

fn options() -> ConnectionOptions {
    ConnectionOptions {
        client_id: "test".into(),
        setup_timeout: LONG,
        incarnation_id: Default::default(),
        credentials: Arc::default(),
    }
}

#[test]
fn the_highest_common_version_is_used_and_responses_of_any_size_arrive_whole() {
    const SIZES: [usize; 5] = [0, 30_000, 40_000, 9 << 20, 1];
    block_on_test(async {
        let server = Server::new(|n, id| ok(id, SIZES[n]));
        let mut connection = Connection::new(server.node.clone(), options());
        for size in SIZES {
            let response = connection.send(&EnvelopeRequest::default(), LONG).await.unwrap();
            assert!(response.response_data.unwrap() == vec![9; size]);
        }
        assert_eq!(connection.version(ApiKey::Fetch, LONG).await, Ok(17));
        assert_eq!(connection.version(ApiKey::Produce, LONG).await, Ok(*ApiKey::Produce.codec_versions().end()));
        assert_eq!(server.counts.connections.get(), 1);
        for api in [ApiKey::Metadata, ApiKey::Vote] {
            assert_eq!(connection.version(api, LONG).await.unwrap_err().cause, Cause::UnsupportedVersion(api));
        }
    });
}

#[test]
fn a_blocked_request_buffers_responses_only_up_to_a_limit() {
    block_on_test(async {
        let server = Server::new(|_, id| ok(id, 2 * link::READ_AHEAD_BYTES_MAX));
        let mut connection = Connection::new(server.node.clone(), options());
        connection.version(ApiKey::Envelope, LONG).await.unwrap();
        connection.send_pipelined(&EnvelopeRequest::default(), LONG).await.unwrap();
        server.until_asked().await;
        let large = EnvelopeRequest { request_data: vec![0; 128 << 20].into(), ..Default::default() };
        let error = connection.send_pipelined(&large, LONG).await.unwrap_err().to_string();
        assert!(error.contains("without reading requests"), "{error}");
    });
}

#[test]
fn a_refused_connection_names_the_node_and_its_address() {
    block_on_test(async {
        let closed = net::reserve(([127, 0, 0, 1], 0).into()).unwrap();
        let node = Node { id: BrokerId(7), host: "127.0.0.1".into(), port: closed.address().port() };
        let error = Connection::new(node, options()).version(ApiKey::Fetch, LONG).await.unwrap_err().to_string();
        assert!(error.starts_with(&format!("node 7 at {}: cannot connect", closed.address())), "{error}");
    });
}

#[test]
fn after_a_dropped_request_or_a_foreign_response_a_new_connection_is_opened() {
    block_on_test(async {
        let server = Server::new(|n, id| match n {
            1 => ok(&[1; 4], 0),
            2 => ok(id, 0),
            _ => Reaction::Ignore,
        });
        let (mut connection, request) = (Connection::new(server.node.clone(), options()), EnvelopeRequest::default());
        future::or(server.until_asked(), async { drop(connection.send(&request, LONG).await) }).await;
        assert!(matches!(connection.send(&request, LONG).await.unwrap_err().cause, Cause::InvalidResponse(_)));
        connection.send(&request, LONG).await.unwrap();
        assert_eq!(server.counts.connections.get(), 3);
        assert_eq!(connection.send(&request, SHORT).await.unwrap_err().cause, Cause::TimedOut(SHORT));
    });
}

#[test]
fn damaged_responses_neither_panic_nor_hang() {
    block_on_test(async {
        let server = Server::new(|seed, id| {
            println!("seed {seed}");
            let (mut random, mut bytes) = (StdRng::seed_from_u64(seed as u64), response(id, ErrorCode::None, 3));
            let at = random.random_range(0..bytes.len());
            bytes[at] = random.random();
            bytes.truncate(random.random_range(0..40));
            Reaction::SendAndClose(bytes)
        });
        for _ in 0..200 {
            let sent = Connection::new(server.node.clone(), options()).send(&EnvelopeRequest::default(), LONG).await;
            assert!(!matches!(sent, Err(PeerError { cause: Cause::TimedOut(_), .. })));
        }
    });
}

#[test]
fn a_pool_opens_no_more_than_its_connections() {
    block_on_test(async {
        let (server, pool, request) =
            (Server::new(|_, id| ok(id, 0)), Pool::new(options(), 3), EnvelopeRequest::default());
        let sent = join_all((0..50).map(|_| Box::pin(pool.send(&server.node, &request, LONG))).collect()).await;
        assert!(sent.iter().all(Result::is_ok));
        assert_eq!(server.counts.connections.get(), 3);
    });
}

#[test]
fn a_request_waits_for_a_controller_leaves_a_frozen_one_and_is_repeated_until_the_next_is_active() {
    block_on_test(async {
        let frozen = Server::new(|_, _| Reaction::Ignore);
        let next = Server::new(|n, id| match n {
            0 => Reaction::Send(response(id, ErrorCode::NotController, 0)),
            1 => Reaction::SendAndClose(Vec::new()),
            _ => ok(id, 0),
        });
        let (controller, pool, request) =
            (ActiveController::default(), Pool::new(options(), 1), EnvelopeRequest::default());
        assert_eq!(controller.send(&pool, &request, SHORT, 0).await.unwrap_err().cause, Cause::NoController);
        let elections = async {
            controller.set(Some(frozen.node.clone()));
            frozen.until_asked().await;
            controller.set(Some(next.node.clone()));
        };
        let (response, ()) = future::zip(controller.send(&pool, &request, LONG, 0), elections).await;
        assert_eq!((response.unwrap().error_code, next.counts.requests.get()), (0, 3));
    });
}
