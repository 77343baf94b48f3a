//! The server over a simulated network, so that its deadlines pass in virtual time.

use super::*;
use corelog_base::local::Event;
use corelog_ring::net::{self, ListenerOptions};
use corelog_ring::sim::{self, Machine};
use futures_lite::future::or;
use http::StatusCode;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::cell::Cell;

const SECOND: Duration = Duration::from_secs(1);
const LIMITS: Limits = Limits {
    connections_max: 3,
    head_bytes_max: 200,
    body_bytes_max: 10,
    idle_timeout: Duration::from_secs(100),
    head_timeout: Duration::from_secs(10),
    body_timeout: Duration::from_secs(20),
    send_timeout: Duration::from_secs(30),
};
const GET: &str = "GET / HTTP/1.1\r\nHost: h\r\n\r\n";

#[derive(Default)]
struct Routes {
    proceed: Event,
    finished_waits: Cell<usize>,
}

impl Handler for Routes {
    async fn respond(&self, _: &Connection, request: Request) -> Response {
        match request.uri().path() {
            "/echo" => match request.into_body().read().await {
                Ok(body) => response(StatusCode::OK, "text/plain", body.to_vec()),
                Err(status) => status_response(status),
            },
            "/wait" => {
                self.proceed.listen().await;
                self.finished_waits.set(self.finished_waits.get() + 1);
                status_response(StatusCode::OK)
            }
            "/large" => response(StatusCode::OK, "text/plain", vec![b'x'; 32 << 20]),
            _ => response(StatusCode::OK, "text/plain", format!("host={}", host_name(request.headers()))),
        }
    }
}

fn simulate(test: impl AsyncFnOnce(Rc<Routes>) + 'static) {
    sim::run(1, async {
        let (routes, address) = (Rc::<Routes>::default(), (Machine::current().address(), 80).into());
        let listener = Listener::bind(address, ListenerOptions::default()).unwrap();
        let _server = runtime::spawn(serve(listener, LIMITS, routes.clone()));
        test(routes).await;
    });
}

async fn open(text: &str) -> Stream {
    let stream = net::connect(&Machine::current().address().to_string(), 80).await.unwrap();
    send(&stream, text).await;
    stream
}

async fn send(stream: &Stream, text: &str) {
    // The server may have closed the connection.
    let _ = stream.send(vec![Bytes::copy_from_slice(text.as_bytes())]).await;
}

/// What arrives within a second, followed by `<closed>` if the connection ends.
async fn received(stream: &Stream) -> String {
    let mut text = String::new();
    let receive = async {
        while let Some(chunk) = stream.recv().await.ok().filter(|chunk| !chunk.is_empty()) {
            text += &String::from_utf8_lossy(&chunk);
        }
        text += "<closed>";
    };
    or(receive, runtime::sleep(SECOND)).await;
    text
}

async fn exchange(text: &str) -> String {
    received(&open(text).await).await
}

fn is_refusal(text: &str, status: u16) -> bool {
    text.starts_with(&format!("HTTP/1.1 {status} "))
        && text.matches("HTTP/1.").count() == 1
        && text.ends_with("<closed>")
}

#[test]
fn malformed_heads_get_400_and_nothing_behind_them_is_served() {
    simulate(async |_| {
        for head in [
            "GET / HTTP/1.1\r\nHost: h\r\nContent-Length : 27",
            "GET / HTTP/1.1",
            "GET / HTTP/1.1\r\nHost: h\r\nHost: h",
            "GET / HTTP/1.1\r\nHost: a b",
            "GET http://h/ HTTP/1.1",
            "GET http://user@h/ HTTP/1.1\r\nHost: h",
            "GET ftp://h/ HTTP/1.1\r\nHost: h",
            "GET metrics HTTP/1.1\r\nHost: h",
            "GET  / HTTP/1.1\r\nHost: h",
            "GET / HTTP/2\r\nHost: h",
            "GET / HTTP/1.1\r\nHost: h\r\nno colon",
            "GET / HTTP/1.1\r\nHost: h\r\nA: b\r\n folded",
            "POST /echo HTTP/1.1\r\nHost: h\r\nContent-Length: -1",
            "POST /echo HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\nContent-Length: 2",
            "POST /echo HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip",
            "POST /echo HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked",
        ] {
            let text = exchange(&format!("{head}\r\n\r\n{GET}")).await;
            assert!(is_refusal(&text, 400), "{head:?}: {text}");
        }
    });
}

#[test]
fn what_rfc_9112_allows_is_served() {
    simulate(async |_| {
        for (head, end) in [
            ("GET http://Target:1/ HTTP/1.1\r\nHost: h", "host=target"),
            ("\r\nGET / HTTP/1.1\r\nHost: h", "host=h"),
            ("GET / HTTP/1.1\nHost: h", "host=h"),
            ("GET / HTTP/1.1\r\nHost:", "host="),
            ("GET / HTTP/1.1\r\nHost: h\r\nConnection: TE, close", "host=h<closed>"),
            ("GET / HTTP/1.0", "host=<closed>"),
            ("GET / HTTP/1.0\r\nConnection: Keep-Alive", "host="),
            ("HEAD / HTTP/1.1\r\nHost: h", "\r\n\r\n"),
        ] {
            let text = exchange(&format!("{head}\r\n\r\n")).await;
            assert!(
                text.contains(" 200 OK\r\n") && text.contains("\r\nDate: ") && text.ends_with(end),
                "{head:?}: {text}"
            );
        }
        assert!(exchange("HEAD / HTTP/1.1\r\nHost: h\r\n\r\n").await.contains("Content-Length: 6\r\n"));
        assert_eq!(exchange(&GET.repeat(40)).await.matches("200 OK").count(), 40);
    });
}

#[test]
fn heads_and_bodies_are_bounded_in_bytes() {
    simulate(async |_| {
        let head = |filler: usize| format!("GET / HTTP/1.1\r\nHost: h\r\nX: {}\r\n\r\n", "y".repeat(filler));
        let fits = LIMITS.head_bytes_max - head(0).len();
        assert!(exchange(&head(fits)).await.ends_with("host=h"));
        assert!(is_refusal(&exchange(&head(fits + 1)).await, 431));
        assert!(is_refusal(&exchange(&"z".repeat(LIMITS.head_bytes_max)).await, 431));

        let post = async |rest: &str| exchange(&format!("POST /echo HTTP/1.1\r\nHost: h\r\n{rest}")).await;
        assert!(post("Content-Length: 10\r\n\r\n0123456789").await.ends_with("\r\n0123456789"));
        assert!(is_refusal(&post("Content-Length: 11\r\n\r\n").await, 413));
        let chunked = |last: &str| format!("Transfer-Encoding: chunked\r\n\r\n5\r\n01234\r\n{last}\r\n0\r\n\r\n");
        assert!(post(&chunked("5\r\n56789")).await.ends_with("\r\n0123456789"));
        assert!(is_refusal(&post(&chunked("6\r\n56789a")).await, 413));
        let unread =
            exchange(&format!("GET / HTTP/1.1\r\nHost: h\r\nContent-Length: {}\r\n\r\n{GET}", GET.len())).await;
        assert!(is_refusal(&unread, 200), "{unread}");
    });
}

#[test]
fn a_trickle_extends_neither_the_deadline_of_a_head_nor_that_of_a_body() {
    simulate(async |_| {
        let body = "POST /echo HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\nExpect: 100-continue\r\n\r\n";
        for (start, timeout) in [("GET /", LIMITS.head_timeout), (body, LIMITS.body_timeout)] {
            let stream = open("").await;
            runtime::sleep(LIMITS.idle_timeout / 2).await;
            send(&stream, start).await;
            let began = sim::elapsed();
            assert_eq!(received(&stream).await.contains("100 Continue"), start == body);
            while sim::elapsed() < began + timeout - 4 * SECOND {
                send(&stream, "x").await;
                runtime::sleep(2 * SECOND).await;
                assert_eq!(received(&stream).await, "");
            }
            runtime::sleep(began + timeout - sim::elapsed()).await;
            assert!(is_refusal(&received(&stream).await, 408), "{start}");
        }
    });
}

#[test]
fn an_idle_connection_is_closed_but_a_slow_handler_is_not() {
    simulate(async |routes| {
        let (idle, waiting) = (open(GET).await, open("GET /wait HTTP/1.1\r\nHost: h\r\n\r\n").await);
        runtime::sleep(LIMITS.idle_timeout - 2 * SECOND).await;
        assert!(received(&idle).await.ends_with("host=h"));
        runtime::sleep(2 * SECOND).await;
        assert_eq!(received(&idle).await, "<closed>");
        routes.proceed.notify();
        assert!(received(&waiting).await.ends_with("200 OK\n"));
    });
}

#[test]
fn the_longest_idle_connection_makes_room() {
    simulate(async |_| {
        let mut held = Vec::new();
        for start in ["", "GET /", "POST /echo HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\n"] {
            held.push(open(start).await);
            runtime::sleep(SECOND / 10).await;
        }
        send(&held[0], GET).await;
        send(&held[1], "progress").await;
        assert!(received(&held[0]).await.ends_with("host=h"));
        for evicted in [1, 2, 0] {
            held.push(open(GET).await);
            assert!(received(&held[held.len() - 1]).await.ends_with("host=h"));
            assert_eq!(received(&held[evicted]).await, "<closed>");
        }
    });
}

#[test]
fn a_burst_beyond_the_limit_is_served_whole() {
    simulate(async |_| {
        let clients: Vec<_> = (0..20).map(|_| runtime::spawn(exchange(GET))).collect();
        for client in clients {
            assert!(client.await.contains("host=h"));
        }
    });
}

#[test]
fn handlers_outlive_their_clients_and_a_new_connection_waits_for_them() {
    simulate(async |routes| {
        let wait = "GET /wait HTTP/1.1\r\nHost: h\r\n\r\n";
        let held = [open(&wait.repeat(2)).await, open(&wait.repeat(2)).await, open(wait).await];
        runtime::sleep(SECOND).await;
        held[2].shutdown();
        let late = open(GET).await;
        assert_eq!(received(&late).await, "");
        routes.proceed.notify();
        assert!(received(&late).await.ends_with("host=h"));
        assert_eq!(routes.finished_waits.get(), 3);
    });
}

/// On real sockets: simulated ones take any amount.
#[test]
fn a_reader_that_stalls_is_closed_or_evicted() {
    runtime::on_each_backend(async || {
        let limits = [
            Limits { send_timeout: SECOND / 20, ..LIMITS },
            Limits { send_timeout: 3600 * SECOND, connections_max: 1, ..LIMITS },
        ];
        for limits in limits {
            let listener = Listener::bind(([127, 0, 0, 1], 0).into(), ListenerOptions::default()).unwrap();
            let port = listener.local_addr().unwrap().port();
            let _server = runtime::spawn(serve(listener, limits, Rc::<Routes>::default()));
            let stalled = net::connect("127.0.0.1", port).await.unwrap();
            send(&stalled, "GET /large HTTP/1.1\r\nHost: h\r\n\r\n").await;
            let mut len = stalled.recv().await.unwrap().len();
            let other = net::connect("127.0.0.1", port).await.unwrap();
            send(&other, GET).await;
            assert!(other.recv().await.unwrap().starts_with(b"HTTP/1.1 200"));
            // The server's timer is on this core, and is due first.
            runtime::sleep(SECOND / 10).await;
            while let Some(chunk) = stalled.recv().await.ok().filter(|chunk| !chunk.is_empty()) {
                len += chunk.len();
                assert!(len < 32 << 20, "{limits:?}");
            }
        }
    });
}

#[test]
fn damaged_requests_do_not_stop_the_server() {
    let seed = corelog_base::test_support::seed();
    simulate(async move |_| {
        let mut random = StdRng::seed_from_u64(seed);
        let valid = "POST http://h:1/echo?a=%20 HTTP/1.1\r\nHost: [::1]:2\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n";
        for _ in 0..500 {
            let mut bytes = valid.as_bytes().to_vec();
            for _ in 0..random.random_range(1..4) {
                bytes[random.random_range(0..valid.len())] = b"\r\n :@[]%/f0\0\xff"[random.random_range(0..13)];
            }
            let stream = open("").await;
            stream.send_one(bytes.into()).await.unwrap();
            received(&stream).await;
        }
        assert!(exchange(GET).await.ends_with("host=h"));
    });
}
