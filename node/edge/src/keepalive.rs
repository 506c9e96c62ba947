//! HTTP/1.1 connections to one container's port.
//!
//! The request's own task drives its connection, so a response that arrives whole involves no other task.
//!
//! A request that is written just as the app closes an idle connection fails, and cannot be sent again, because the app
//! may have read it. So the pool learns how long the app keeps connections open, and reuses one only well within that.
//!
//! Some servers, such as `httpd` of `BusyBox` for a CGI script, close after every response without announcing it. Their
//! connections stay open for a moment, so a short pause proves nothing until the app has shown that it keeps any.

use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::{Arc, Mutex, Weak},
    task::{Context, Poll, Waker},
    time::Duration,
};

use bocage_task::lock;
use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::rt::TokioIo;
use tokio::time::{Instant, sleep};

use crate::{Body, PARSED_FIELDS_MAX, PeerStream, woken::Woken};

/// Below the keep-alive time-out of common servers, which would otherwise close a connection as it is reused.
pub(super) const POOLED_MAX: Duration = Duration::from_millis(1_500);
/// The keep-alive time-out that an app is taken to have at least, until its connections show more or less.
const ASSUMED_KEEP_ALIVE: Duration = Duration::from_millis(100);
/// A server that closes after each response has done so by then, even on a busy node.
const CLOSING_MAX: Duration = Duration::from_millis(250);

pub(super) type Connect = Arc<dyn Fn() -> BoxFuture<'static, io::Result<Box<dyn PeerStream>>> + Send + Sync>;

pub(super) struct Connections {
    connect: Connect,
    /// `None`: each request opens a connection.
    idle: Option<Arc<Mutex<Idle>>>,
}

#[derive(Default)]
struct Idle {
    /// With the time of their last response, oldest first.
    connections: Vec<(Connection, Instant)>,
    keep_alive: KeepAlive,
    is_swept: bool,
}

/// What the app's idle connections have shown of its keep-alive time-out. Few servers announce theirs.
struct KeepAlive {
    /// The longest pause that a connection has survived.
    survived: Duration,
    /// Half of that, because a busy app closes late and a busy node notices late.
    reusable_for: Duration,
    /// Whether a connection has carried a second request, or has survived [`CLOSING_MAX`].
    is_proven: bool,
}

impl Default for KeepAlive {
    fn default() -> Self {
        Self { survived: ASSUMED_KEEP_ALIVE, reusable_for: ASSUMED_KEEP_ALIVE / 2, is_proven: false }
    }
}

impl KeepAlive {
    fn at_least(survived: Duration) -> Self {
        Self { survived, reusable_for: POOLED_MAX.min(survived / 2), is_proven: true }
    }

    fn observe(&mut self, pause: Duration, is_open: bool) {
        if is_open && pause > self.survived && (self.is_proven || pause >= CLOSING_MAX) {
            *self = Self::at_least(pause);
        } else if !is_open && (pause < self.survived || !self.is_proven) {
            self.forget();
        }
    }

    fn forget(&mut self) {
        (self.survived, self.reusable_for) = (Duration::ZERO, Duration::ZERO);
    }
}

struct Connection {
    sender: http1::SendRequest<Body>,
    /// `None` once it has closed or was upgraded.
    driver: Option<Woken<BoxFuture<'static, ()>>>,
    /// It has carried more than one request.
    was_reused: bool,
}

pub(super) enum Failure {
    /// The app has not seen the request.
    Connect,
    Exchange,
}

impl Connections {
    pub(super) fn new(connect: Connect, is_pooled: bool) -> Self {
        Self { connect, idle: is_pooled.then(Arc::default) }
    }

    /// The request must have its target in origin form.
    pub(super) async fn send(&self, mut request: Request<Body>) -> Result<Response<Incoming>, Failure> {
        loop {
            let (mut connection, is_reused) = match self.take() {
                Some(connection) => (connection, true),
                None => (Box::pin(self.open()).await.ok_or(Failure::Connect)?, false),
            };
            let sent = {
                // Only the driver completes it, so it needs no waker.
                let mut response = pin!(connection.sender.try_send_request(request));
                poll_fn(|cx| {
                    connection.drive(cx);
                    response.as_mut().poll(&mut Context::from_waker(if connection.driver.is_some() {
                        Waker::noop()
                    } else {
                        cx.waker()
                    }))
                })
                .await
            };
            match sent {
                Ok(response) => {
                    connection.was_reused = is_reused;
                    self.finish(connection);
                    return Ok(response);
                }
                // The app may have closed it as idle. The request comes back only if none of it was written.
                Err(mut error) if is_reused => {
                    self.forget_keep_alive();
                    request = error.take_message().ok_or(Failure::Exchange)?;
                }
                Err(_) => return Err(Failure::Exchange),
            }
        }
    }

    async fn open(&self) -> Option<Connection> {
        let stream = TokioIo::new((self.connect)().await.ok()?);
        let handshake = http1::Builder::new().max_headers(PARSED_FIELDS_MAX).title_case_headers(true).handshake(stream);
        let (sender, connection) = handshake.await.ok()?;
        let driver = async {
            if let Err(error) = connection.with_upgrades().await {
                tracing::trace!(%error, "a connection to a container failed");
            }
        };
        Some(Connection { sender, driver: Some(Woken::new(Box::pin(driver))), was_reused: false })
    }

    fn take(&self) -> Option<Connection> {
        let shared = self.idle.as_ref()?;
        loop {
            let mut idle = lock(shared);
            let (mut connection, since) = idle.connections.pop()?;
            let reusable_for = idle.keep_alive.reusable_for;
            drop(idle);
            let is_open = connection.is_still_open();
            let pause = since.elapsed();
            if is_open && pause < reusable_for {
                return Some(connection);
            }
            // It is closed even if it could show more, because some servers take one connection at a time.
            lock(shared).keep_alive.observe(pause, is_open);
        }
    }

    fn forget_keep_alive(&self) {
        if let Some(idle) = &self.idle {
            lock(idle).keep_alive.forget();
        }
    }

    /// A connection whose bodies are still under way goes on in a task of its own.
    fn finish(&self, mut connection: Connection) {
        if connection.is_idle() {
            return keep(self.idle.as_ref(), connection);
        }
        if connection.driver.is_some() {
            let idle = self.idle.as_ref().map(Arc::downgrade).unwrap_or_default();
            tokio::spawn(async move {
                poll_fn(|cx| {
                    connection.drive(cx);
                    if connection.is_idle() || connection.driver.is_none() { Poll::Ready(()) } else { Poll::Pending }
                })
                .await;
                keep(idle.upgrade().as_ref(), connection);
            });
        }
    }
}

impl Connection {
    fn drive(&mut self, cx: &mut Context<'_>) {
        if self.driver.as_mut().is_some_and(|driver| Pin::new(driver).poll(cx).is_ready()) {
            self.driver = None;
        }
    }

    /// For a connection in the pool, which nothing else drives.
    fn is_still_open(&mut self) -> bool {
        self.drive(&mut Context::from_waker(Waker::noop()));
        self.is_idle()
    }

    fn is_idle(&self) -> bool {
        self.driver.is_some() && self.sender.is_ready()
    }
}

fn keep(idle: Option<&Arc<Mutex<Idle>>>, connection: Connection) {
    let Some((shared, driver)) = idle.zip(connection.driver.as_ref()) else { return };
    driver.detach();
    let mut idle = lock(shared);
    idle.keep_alive.is_proven |= connection.was_reused;
    idle.connections.push((connection, Instant::now()));
    if !std::mem::replace(&mut idle.is_swept, true) {
        tokio::spawn(sweep(Arc::downgrade(shared)));
    }
}

/// Closes expired connections, until none is left.
async fn sweep(idle: Weak<Mutex<Idle>>) {
    loop {
        sleep(POOLED_MAX / 2).await;
        let Some(idle) = idle.upgrade() else { return };
        let mut idle = lock(&idle);
        let Idle { connections, keep_alive, .. } = &mut *idle;
        connections.retain_mut(|(connection, since)| {
            let pause = since.elapsed();
            let is_open = connection.is_still_open();
            keep_alive.observe(pause, is_open);
            is_open && pause < POOLED_MAX
        });
        idle.is_swept = !idle.connections.is_empty();
        if !idle.is_swept {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream},
        sync::mpsc,
    };

    use super::*;

    const WHOLE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";

    /// The app's ends of the connections come out of the receiver.
    fn pool(is_pooled: bool) -> (Connections, mpsc::UnboundedReceiver<DuplexStream>) {
        let (accept, accepted) = mpsc::unbounded_channel();
        let connect: Connect = Arc::new(move || {
            let (ours, theirs) = tokio::io::duplex(4_096);
            let result = accept.send(theirs).map(|()| Box::new(ours) as _).map_err(io::Error::other);
            Box::pin(std::future::ready(result))
        });
        (Connections::new(connect, is_pooled), accepted)
    }

    fn idle_of(pool: &Connections) -> std::sync::MutexGuard<'_, Idle> {
        lock(pool.idle.as_ref().unwrap())
    }

    async fn ask(pool: &Connections) -> Result<Incoming, Failure> {
        pool.send(Request::new(Body::default())).await.map(Response::into_body)
    }

    async fn answer(mut app: DuplexStream, response: &[u8]) -> DuplexStream {
        assert!(app.read(&mut [0; 100]).await.unwrap() > 0);
        app.write_all(response).await.unwrap();
        app
    }

    #[tokio::test]
    async fn a_connection_is_reused_after_a_whole_or_a_late_body_and_then_expires() {
        let (pool, mut accepted) = pool(true);
        // However slowly the test runs.
        idle_of(&pool).keep_alive = KeepAlive::at_least(POOLED_MAX * 2);
        let (first, app) = tokio::join!(ask(&pool), async { answer(accepted.recv().await.unwrap(), WHOLE).await });
        let (second, mut app) = tokio::join!(ask(&pool), answer(app, &WHOLE[..WHOLE.len() - 1]));
        app.write_all(b"k").await.unwrap();
        for body in [first, second] {
            assert_eq!(body.ok().unwrap().collect().await.unwrap().to_bytes(), "ok");
        }
        let (third, mut app) = tokio::join!(ask(&pool), answer(app, WHOLE));
        assert!(third.is_ok() && accepted.is_empty());
        assert_eq!(app.read(&mut [0; 1]).await.unwrap(), 0);
    }

    #[test]
    fn reuse_stays_within_half_of_the_longest_pause_that_a_connection_survived() {
        let mut keep_alive = KeepAlive::default();
        for (pause_ms, is_open, reusable_ms) in [
            (60, true, 50),
            (290, true, 145),
            (200, true, 145),
            (310, false, 145),
            (5_000, true, 1_500),
            (300, false, 0),
            (40, true, 20),
        ] {
            keep_alive.observe(Duration::from_millis(pause_ms), is_open);
            assert_eq!(keep_alive.reusable_for.as_millis(), reusable_ms, "after {pause_ms} ms");
        }
    }

    #[test]
    fn a_server_that_closes_after_each_response_gets_no_second_request_on_a_connection() {
        let mut keep_alive = KeepAlive::default();
        for (pause_ms, is_open, reusable_ms) in
            [(500, false, 0), (3, true, 0), (40, true, 0), (200, true, 0), (5, false, 0), (750, true, 375)]
        {
            keep_alive.observe(Duration::from_millis(pause_ms), is_open);
            assert_eq!(keep_alive.reusable_for.as_millis(), reusable_ms, "after {pause_ms} ms");
        }
    }

    #[tokio::test]
    async fn a_second_response_proves_that_the_app_keeps_connections() {
        let (pool, mut accepted) = pool(true);
        idle_of(&pool).keep_alive = KeepAlive { is_proven: false, ..KeepAlive::at_least(POOLED_MAX * 2) };
        let (_, app) = tokio::join!(ask(&pool), async { answer(accepted.recv().await.unwrap(), WHOLE).await });
        assert!(!idle_of(&pool).keep_alive.is_proven);
        let (second, _app) = tokio::join!(ask(&pool), answer(app, WHOLE));
        second.ok().unwrap().collect().await.unwrap();
        assert!(idle_of(&pool).keep_alive.is_proven);
    }

    #[tokio::test]
    async fn a_connection_that_may_be_about_to_time_out_gets_no_request() {
        let (pool, mut accepted) = pool(true);
        let (_, mut old) = tokio::join!(ask(&pool), async { answer(accepted.recv().await.unwrap(), WHOLE).await });
        let pause = Duration::from_millis(299);
        idle_of(&pool).connections[0].1 -= pause;
        let (second, _new) = tokio::join!(ask(&pool), async {
            assert_eq!(old.read(&mut [0; 1]).await.unwrap(), 0, "it is closed unused");
            answer(accepted.recv().await.unwrap(), WHOLE).await
        });
        assert!(second.is_ok());
        assert!(idle_of(&pool).keep_alive.survived >= pause);
    }

    #[tokio::test]
    async fn a_request_that_a_reused_connection_loses_is_not_sent_again() {
        let (pool, mut accepted) = pool(true);
        idle_of(&pool).keep_alive = KeepAlive::at_least(POOLED_MAX * 2);
        let (_, app) = tokio::join!(ask(&pool), async { answer(accepted.recv().await.unwrap(), WHOLE).await });
        let (lost, ()) = tokio::join!(ask(&pool), async { drop(answer(app, b"").await) });
        assert!(matches!(lost, Err(Failure::Exchange)) && accepted.is_empty());
        assert_eq!(idle_of(&pool).keep_alive.reusable_for, Duration::ZERO);
    }

    #[tokio::test]
    async fn a_connection_that_the_app_has_closed_or_that_is_not_pooled_is_replaced() {
        for is_pooled in [true, false] {
            let (pool, mut accepted) = pool(is_pooled);
            let mut open = Vec::new();
            for _ in 0..2 {
                let (body, app) =
                    tokio::join!(ask(&pool), async { answer(accepted.recv().await.unwrap(), WHOLE).await });
                assert_eq!(body.ok().unwrap().collect().await.unwrap().to_bytes(), "ok");
                open.extend((!is_pooled).then_some(app));
            }
            let (lost, ()) =
                tokio::join!(ask(&pool), async { drop(answer(accepted.recv().await.unwrap(), b"").await) });
            drop(accepted);
            assert!(matches!((lost, ask(&pool).await), (Err(Failure::Exchange), Err(Failure::Connect))));
        }
    }
}
