//! The public router, the register and a real SMTP client, over a mesh in memory and a relay on loopback.

mod api;
mod mail;
mod mesh;
mod notices;
mod relay;
mod settings;
mod signup;

use std::{
    sync::{Arc, MutexGuard},
    time::Duration,
};

use axum::{
    body::{Body, to_bytes},
    http::Request,
};
use bocage_protocol::{id::TenantId, time::Timestamp};
use bocage_task::lock;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use self::{mesh::Mesh, relay::Relay};
use crate::Customers;

const MINUTE: Duration = Duration::from_mins(1);
const DAY: Duration = Duration::from_hours(24);
const TENANT: TenantId = TenantId([7; 32]);

struct Hoster {
    directory: tempfile::TempDir,
    mesh: Arc<std::sync::Mutex<Mesh>>,
    relay: Relay,
    customers: Arc<Customers>,
    token: String,
}

impl Hoster {
    async fn new(settings: &str) -> Self {
        let (directory, relay) = (tempfile::tempdir().unwrap(), Relay::start().await);
        let mut mesh = Mesh { now: Timestamp(1_800_000_000_000), ..Mesh::default() };
        mesh.config.customers = toml::from_str(&format!("terms = 'https://alder.test/terms'\n{settings}")).unwrap();
        mesh.config.mail = Some(relay.settings("none"));
        (mesh.config.seller.name, mesh.config.origin) = ("Alder".into(), "https://a.test".into());
        mesh.config.clauses.margin_basis_points = 1_250;
        let mesh = Arc::new(std::sync::Mutex::new(mesh));
        let customers = Arc::new(Customers::open(directory.path(), mesh.clone()).unwrap());
        Self { token: customers.credential.create().await.unwrap(), directory, mesh, relay, customers }
    }

    /// Customer 1 has logged in, and has no unsent mail.
    async fn with_tenant() -> Self {
        let hoster = Self::new("").await;
        hoster.api("PUT", "1", json!({ "email": "ada@example.org", "tenant": TENANT })).await;
        hoster
    }

    fn mesh(&self) -> MutexGuard<'_, Mesh> {
        lock(&self.mesh)
    }

    fn restart(&mut self) {
        self.customers = Arc::new(Customers::open(self.directory.path(), self.mesh.clone()).unwrap());
    }

    async fn request(&self, method: &str, path: &str, header: (&str, &str), body: &str) -> (u16, String) {
        let request = Request::builder().method(method).uri(path).header(header.0, header.1);
        let request = request.header("content-type", "application/x-www-form-urlencoded");
        let request = request.body(Body::from(body.to_owned())).unwrap();
        let response = self.customers.clone().public_router().oneshot(request).await.unwrap();
        assert!(response.headers()["content-security-policy"].as_bytes().starts_with(b"default-src 'none'"));
        let status = response.status().as_u16();
        (status, String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().into()).unwrap())
    }

    async fn api(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let (path, token) = (format!("/v1/customers/{path}"), format!("Bearer {}", self.token));
        let (status, body) = self.request(method, &path, ("authorization", &token), &body.to_string()).await;
        (status, serde_json::from_str(&body).unwrap_or_default())
    }

    /// Does it twice, and checks that the second time changes nothing.
    async fn act(&self, path: &str) -> Value {
        let first = self.api("POST", path, json!({})).await;
        self.mesh().wait(MINUTE);
        assert_eq!(self.api("POST", path, json!({})).await, first);
        first.1
    }

    /// Lets time pass, does the background work, and returns the new mails.
    async fn mails_after(&self, time: Duration) -> Vec<String> {
        self.mesh().wait(time);
        self.customers.check_all().await;
        for round in 0..4 {
            self.customers.send_due(round).await;
        }
        std::mem::take(&mut lock(&self.relay.state).accepted)
    }

    async fn subjects_after(&self, time: Duration) -> String {
        self.mails_after(time).await.iter().map(|it| header(it, "Subject")).collect::<Vec<_>>().join("|")
    }
}

fn header<'a>(mail: &'a str, name: &str) -> &'a str {
    mail.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).unwrap()
}
