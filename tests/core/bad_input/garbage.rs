//! Garbage and unfinished connections at every port of every process. All processes keep running,
//! and the cluster commits during and after the attack.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Duration, timeout};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Status};
use triumvir_client::put;
use triumvir_testkit::{Cluster, Limits, ProcessSlot, get};
use triumvir_tests::{FIRST, Load, Raw, Setup, System, orders};

/// Ends a test that hangs.
const DEADLINE: Duration = Duration::from_secs(60);
/// The deadline for closing silent connections: several times the timeouts of the processes.
const SILENT: Duration = Duration::from_secs(180);
/// The start of every HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The number of connections left open at each port.
const OPEN: usize = 40;
/// A limit on open file descriptors, slightly above what a process needs.
const DESCRIPTORS: u64 = 100;

/// Every port of every process.
fn ports(system: &System) -> Vec<SocketAddr> {
    let slots = system.cluster.slots().iter();
    slots
        .flat_map(|slot| [slot.address(), slot.http_address()])
        .collect()
}

/// Pseudo-random bytes, the same in every run.
fn noise(length: usize) -> Vec<u8> {
    let step = |state: u64| {
        state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1)
    };
    let states = std::iter::successors(Some(1), |state| Some(step(*state)));
    states
        .map(|state| (state >> 56) as u8)
        .take(length)
        .collect()
}

/// An HTTP/2 frame, which need not be valid.
fn frame(length: u32, kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    let head = [
        &length.to_be_bytes()[1..],
        &[kind, flags],
        &stream.to_be_bytes(),
    ]
    .concat();
    [&head, content].concat()
}

/// What is sent to every port, each item on its own connection.
fn garbage() -> Vec<Vec<u8>> {
    let settings = frame(0, 4, 0, 0, &[]);
    let http2 = |frames: &[u8]| [PREFACE, &settings, frames].concat();
    let long_line = [b"GET /", &[b'a'; 1 << 20][..]].concat();
    let long_head = [b"GET / HTTP/1.1\r\nx: ", &[b'a'; 1 << 20][..]].concat();
    vec![
        noise(1 << 16),
        vec![0; 1 << 20],
        b"GET /livez HTTP/0.9\r\n\r\n".to_vec(),
        b"POST /metrics HTTP/1.1\r\ncontent-length: 18446744073709551616\r\n\r\n".to_vec(),
        b"POST /metrics HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\nffffffffffffffffff\r\n"
            .to_vec(),
        long_line,
        long_head,
        // The start of a TLS connection.
        [&[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3][..], &noise(500)].concat(),
        [PREFACE, &noise(1 << 12)].concat(),
        // An oversized frame; invalid headers; headers on a stream id that clients may not use.
        http2(&frame(0x00ff_ffff, 0, 0, 1, &[0; 100])),
        http2(&frame(8, 1, 4, 1, &[0xff; 8])),
        http2(&frame(8, 1, 4, 2, &[0x82; 8])),
        // An overflowing window; a ping of the wrong size; data on a stream that was never opened.
        http2(&frame(4, 8, 0, 0, &[0x7f, 0xff, 0xff, 0xff])),
        http2(&frame(3, 6, 0, 0, &[1; 3])),
        http2(&frame(5, 0, 0, 77, &[1; 5])),
    ]
}

/// Sends `bytes`, closes the sending side, and waits until the server closes too.
async fn send_and_hang_up(port: SocketAddr, bytes: &[u8]) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(port).await?;
    // The server may close the connection before everything is sent.
    let _ = stream.write_all(bytes).await;
    let _ = stream.shutdown().await;
    let mut answer = Vec::new();
    // A reset also ends the connection.
    let _ = stream.read_to_end(&mut answer).await;
    Ok(())
}

/// Checks that every process serves both of its ports and has not panicked.
async fn all_serve(system: &System) -> anyhow::Result<()> {
    for slot in system.cluster.slots() {
        let alive = get(slot.http_address(), "/livez").await?;
        ensure!(alive.status == 200, "{}: {alive:?}", slot.name());
        let target = system.cluster.target(slot.name())?;
        let connected = timeout(DEADLINE, target.connect()).await?;
        connected.with_context(|| slot.name().to_string())?;
        let log = std::fs::read_to_string(slot.log())?;
        ensure!(!log.contains("panicked"), "{}:\n{log}", slot.name());
    }
    Ok(())
}

/// Proves: no input ends a process, and every connection gets closed.
#[tokio::test(flavor = "multi_thread")]
async fn processes_survive_garbage_at_every_port() -> anyhow::Result<()> {
    survive_garbage(System::start().await?).await?;
    survive_garbage(System::start_clear_text().await?).await
}

async fn survive_garbage(system: System) -> anyhow::Result<()> {
    for port in ports(&system) {
        for (at, bytes) in garbage().iter().enumerate() {
            let sent = timeout(DEADLINE, send_and_hang_up(port, bytes)).await;
            sent.with_context(|| {
                format!("{port} does not close the connection with garbage {at}")
            })??;
        }
    }
    all_serve(&system).await?;
    system.check_commit().await
}

/// Proves: connections that send nothing, or stop in the middle of a request, do not keep other
/// clients from being served. This also holds when the connections are reset.
#[tokio::test(flavor = "multi_thread")]
async fn half_open_connections_block_no_other_client() -> anyhow::Result<()> {
    let system = System::start().await?;
    let beginnings: [&[u8]; 5] = [
        b"",
        &PREFACE[..9],
        PREFACE,
        b"GET /livez HTT",
        b"POST /metrics HTTP/1.1\r\ncontent-length: 9\r\n\r\nfour",
    ];
    let mut open = Vec::new();
    for port in ports(&system) {
        for at in 0..OPEN {
            let mut stream = TcpStream::connect(port).await?;
            stream.write_all(beginnings[at % beginnings.len()]).await?;
            open.push(stream);
        }
    }
    all_serve(&system).await?;
    let order = system.client.transaction().at("orders", put("k", 1));
    order.commit().await?;
    for (at, stream) in open.into_iter().enumerate() {
        if at % 2 == 0 {
            // Without linger, closing sends a reset.
            stream.set_zero_linger()?;
        }
    }
    all_serve(&system).await?;
    system.check_commit().await
}

/// Proves: every port closes connections that send nothing, that stop in the middle of a request,
/// or that stay idle after a valid start. Other clients are served in the meantime.
#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_are_closed() -> anyhow::Result<()> {
    let idle = ["--http-idle-timeout", "5s"];
    let start =
        |setup: Setup| System::start_with(setup.replicas_with(&idle).participants_with(&idle));
    let (encrypted, clear_text) = (
        start(Setup::new()).await?,
        start(Setup::clear_text()).await?,
    );
    tokio::try_join!(close_silent(encrypted), close_silent(clear_text))?;
    Ok(())
}

async fn close_silent(mut system: System) -> anyhow::Result<()> {
    let beginnings: [&[u8]; 7] = [
        b"",
        b"P",
        &PREFACE[..PREFACE.len() - 1],
        PREFACE,
        b"GET /livez HTT",
        b"GET /livez HTTP/1.1\r\nhost: x\r\n\r\n",
        b"POST /metrics HTTP/1.1\r\ncontent-length: 9\r\n\r\nfour",
    ];
    let load = Load::start_some(&system.client, 1);
    let mut open = Vec::new();
    for port in ports(&system) {
        for beginning in beginnings {
            let mut stream = TcpStream::connect(port).await?;
            stream.write_all(beginning).await?;
            open.push(async move {
                let said = String::from_utf8_lossy(beginning);
                let mut answer = Vec::new();
                let closed = timeout(SILENT, stream.read_to_end(&mut answer)).await;
                // A reset also ends the connection.
                closed.map(drop).with_context(|| {
                    format!("{port} does not close the connection that sent {said:?}")
                })
            });
        }
    }
    futures::future::try_join_all(open).await?;
    load.wait_progress(&mut system).await?;
    load.end(&system).await?;
    all_serve(&system).await?;
    system.check_commit().await
}

/// Proves: a replica and a participant that have run out of file descriptors keep their existing
/// connections, and the cluster commits through them. They accept new ones as soon as descriptors
/// are free.
#[tokio::test(flavor = "multi_thread")]
async fn processes_survive_running_out_of_descriptors() -> anyhow::Result<()> {
    let few = Limits {
        open_files: Some(DESCRIPTORS),
        ..Limits::default()
    };
    let setup = Setup::new().limits(FIRST, few).limits(orders(), few);
    let mut system = System::start_with(setup).await?;
    let first = system.client.transaction().at("orders", put("k", 1));
    first.commit().await?;
    let mut open = Vec::new();
    for process in [FIRST, orders()] {
        let slot = system.cluster.slot(&process)?;
        // Open more connections than the process can accept. The kernel queues the rest.
        for port in [slot.address(), slot.http_address()] {
            for _ in 0..DESCRIPTORS {
                open.push(TcpStream::connect(port).await?);
            }
        }
    }
    let probe = async |cluster: &mut Cluster| {
        for process in [FIRST, orders()] {
            let pid = cluster
                .slot(&process)
                .map_err(|error| error.to_string())?
                .pid();
            let folder = format!("/proc/{}/fd", pid.unwrap_or_default());
            let files = std::fs::read_dir(folder).map_err(|error| error.to_string())?;
            let count = files.count() as u64;
            if count < DESCRIPTORS {
                return Err(format!("{process} has {count} descriptors open"));
            }
        }
        Ok(())
    };
    let waited_for = "all descriptors to be in use";
    system.cluster.wait_until(waited_for, probe).await?;
    let second = system.client.transaction().at("orders", put("k", 2));
    second.commit().await?;
    drop(open);
    all_serve(&system).await?;
    system.check_commit().await
}

/// Calls a method with bytes that are not a valid message. Returns the error.
async fn call(
    system: &System,
    slot: &ProcessSlot,
    method: &PathAndQuery,
    bytes: &'static [u8],
) -> anyhow::Result<Status> {
    let channel = system.cluster.target(slot.name())?.channel();
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await?;
    let mut request = Request::new(Bytes::from_static(bytes));
    request.set_timeout(DEADLINE);
    let answer = client.unary(request, method.clone(), Raw).await;
    let status = answer.err();
    status.with_context(|| format!("{} accepts {bytes:?} at {method}", slot.name()))
}

/// Every gRPC method of replicas and participants, and one that does not exist.
fn methods() -> anyhow::Result<Vec<PathAndQuery>> {
    let files = FileDescriptorSet::decode(triumvir_wire::DESCRIPTORS)?.file;
    let mut methods = vec![
        PathAndQuery::from_static("/grpc.health.v1.Health/Check"),
        PathAndQuery::from_static("/triumvir.v1.Nothing/AtAll"),
    ];
    for file in files {
        for service in &file.service {
            let service_name = format!("/{}.{}", file.package(), service.name());
            for method in &service.method {
                methods.push(format!("{service_name}/{}", method.name()).parse()?);
            }
        }
    }
    Ok(methods)
}

/// Proves: every method answers an invalid message with an error.
#[tokio::test(flavor = "multi_thread")]
async fn calls_without_a_message_are_refused() -> anyhow::Result<()> {
    let system = System::start_clear_text().await?;
    let methods = methods()?;
    ensure!(methods.len() > 25, "{methods:?}");
    // A tag that never ends, a length beyond the end, and an invalid wire type.
    let messages: [&'static [u8]; 3] = [
        &[0xff; 12],
        &[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f, 1],
        &[0x0e, 1],
    ];
    for slot in system.cluster.slots() {
        for method in &methods {
            for bytes in messages {
                call(&system, slot, method, bytes).await?;
            }
        }
    }
    all_serve(&system).await?;
    system.check_commit().await
}
