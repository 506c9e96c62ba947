//! Calls a component's HTTP handler, in WASI 0.2 or 0.3.
use bocage_node_core::runtime::RunError;
use futures::channel::oneshot;
use http::{Request, Response, uri};
use http_body_util::BodyExt as _;
use wasmtime::{Store, component::InstancePre};
use wasmtime_wasi_http::{
    WasiBody, WasiHttpView as _,
    p2::bindings::{ProxyPre, http::types::Scheme},
    p3::{self, bindings::ServicePre},
};

use crate::guest::Guest;

/// Takes the response head. The guest keeps running after it, to write the body and to finish its work.
pub(super) type Respond = oneshot::Sender<Result<Response<WasiBody>, RunError>>;

/// A linked component, ready to be instantiated.
#[derive(Clone)]
pub(super) enum Handler {
    P2(ProxyPre<Guest>),
    P3(ServicePre<Guest>),
}

impl Handler {
    pub(super) fn new(linked: InstancePre<Guest>) -> wasmtime::Result<Self> {
        ServicePre::new(linked.clone()).map(Self::P3).or_else(|_| ProxyPre::new(linked).map(Self::P2))
    }

    pub(super) fn linked(&self) -> &InstancePre<Guest> {
        match self {
            Self::P2(code) => code.instance_pre(),
            Self::P3(code) => code.instance_pre(),
        }
    }

    /// Resolves when the guest has finished.
    pub(super) async fn call(
        &self,
        store: &mut Store<Guest>,
        request: Request<WasiBody>,
        respond: Respond,
    ) -> wasmtime::Result<()> {
        match self {
            Self::P2(code) => call_p2(code, store, request, respond).await,
            // Boxed, so that requests of 0.2 do not pay for its size.
            Self::P3(code) => Box::pin(call_p3(code, store, request, respond)).await,
        }
    }
}

async fn call_p2(
    code: &ProxyPre<Guest>,
    store: &mut Store<Guest>,
    request: Request<WasiBody>,
    respond: Respond,
) -> wasmtime::Result<()> {
    let scheme = if request.uri().scheme() == Some(&uri::Scheme::HTTPS) { Scheme::Https } else { Scheme::Http };
    let mut http = store.data_mut().http();
    let request = http
        .new_incoming_request(scheme, request)
        .map_err(|error| RunError::Malformed(error.root_cause().to_string()))?;
    let out = http.new_response_outparam_from_callback(|head| {
        let _ = respond.send(head.map_err(refused));
    })?;
    let instance = code.instantiate_async(&mut *store).await?;
    store.data_mut().has_request = true;
    instance.wasi_http_incoming_handler().call_handle(store, request, out).await
}

async fn call_p3(
    code: &ServicePre<Guest>,
    store: &mut Store<Guest>,
    request: Request<WasiBody>,
    respond: Respond,
) -> wasmtime::Result<()> {
    let (request, _upload_result) = p3::Request::from_http(store.data_mut().http().hooks, request);
    let instance = code.instantiate_async(&mut *store).await?;
    store.data_mut().has_request = true;
    store
        .run_concurrent(async |store| {
            let response = instance.handle(store, request).await?.map_err(refused)?;
            let response = store.with(|store| response.into_http(store, async { Ok(()) }))?;
            // The store's event loop feeds the body, so it must run until the body is dropped.
            let (reading, dropped) = oneshot::channel::<()>();
            let _ = respond.send(Ok(response.map(|body| {
                body.map_err(move |error| {
                    let _ = &reading;
                    error
                })
                .boxed_unsync()
            })));
            let _ = dropped.await;
            std::future::poll_fn(|cx| store.poll_no_interesting_tasks(cx)).await;
            Ok(())
        })
        .await?
}

fn refused(code: impl std::fmt::Debug) -> RunError {
    RunError::Refused(format!("{code:?}"))
}
