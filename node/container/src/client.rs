//! The daemon's side. Each call is one connection, so a restarted runner needs no reconnection.

use std::{
    collections::BTreeMap,
    io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bocage_formats::fill;
use bocage_workload::{Digest, Layer, internal::Changes};
use futures::stream::{self, BoxStream, StreamExt};
use serde::de::DeserializeOwned;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UnixStream},
};

use crate::{
    Error, ErrorKind, Exec, Features, Info, Launch, Line, PodSpec, PodStatus, Result, ScratchUse, ServiceReport,
    ServiceStatus,
    api::Context,
    wire::{self, Request, ShortPath},
};

/// A list of services does without their use of scratch space if measuring it takes longer.
const MEASURE_MAX: Duration = Duration::from_secs(1);

/// Dropping a client or one of its futures stops no pod.
#[derive(Clone, Debug)]
pub struct Client {
    socket: Arc<Path>,
}

impl Client {
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Self { socket: socket.into().into() }
    }

    pub async fn info(&self) -> Result<Info> {
        self.call(Request::Info).await
    }

    /// As [`Self::info`], in more detail.
    pub async fn features(&self) -> Result<Features> {
        self.call(Request::Info).await
    }

    /// The layers to import before a start. The others now count as recently used.
    pub async fn missing_layers(&self, owner: &str, layers: &[Layer]) -> Result<Vec<Digest>> {
        let digests = layers.iter().map(|layer| layer.digest.clone()).collect();
        self.call(Request::MissingLayers { owner: owner.into(), digests }).await
    }

    /// Verifies and unpacks a layer into its owner's cache. A failure leaves nothing behind.
    pub async fn import_layer(
        &self,
        owner: &str,
        layer: &Layer,
        mut data: impl AsyncRead + Unpin + Send,
    ) -> Result<()> {
        let mut stream = self.open(Request::ImportLayer { owner: owner.into(), layer: layer.clone() }).await?;
        let mut buffer = vec![0; 128 << 10];
        loop {
            let length = data.read(&mut buffer).await.or_cannot(format_args!("read layer {}", layer.digest))?;
            // If the runner stops reading, its reply says why.
            if length == 0 || stream.write_all(&buffer[..length]).await.is_err() {
                break;
            }
        }
        let _ = stream.shutdown().await;
        self.reply::<()>(&stream).await.map(drop)
    }

    /// Deletes the layers that are neither listed with their owner, nor in use, nor used within the last hour.
    pub async fn retain_layers(&self, keep: Vec<(String, Digest)>) -> Result<()> {
        self.call(Request::RetainLayers { keep }).await
    }

    /// As [`Self::retain_layers`] for one owner, but also deletes the layers that were imported recently.
    pub async fn erase_layers(&self, owner: &str, keep: Vec<(String, Digest)>) -> Result<()> {
        self.call(Request::EraseLayers { owner: owner.into(), keep }).await
    }

    /// Resolves when the pod is healthy. An existing pod of that name is adopted. A pod that fails is removed.
    pub async fn start(&self, launch: Launch) -> Result<()> {
        self.call(Request::Start(launch)).await
    }

    /// As [`Self::start`], for a release that has served before. Only its public service must come up, and with volumes
    /// that may take any time. An older runner starts it as a new release.
    pub async fn resume(&self, launch: Launch) -> Result<()> {
        match self.call(Request::Resume(launch.clone())).await {
            Err(error) if error.message.starts_with(wire::UNKNOWN_REQUEST) => self.start(launch).await,
            result => result,
        }
    }

    /// As [`Self::exec`], in a new pod that runs none of its services and ends with the session. The exit status
    /// arrives after the volumes are released.
    pub async fn rescue(&self, launch: Launch, exec: Exec) -> Result<UnixStream> {
        let stream = self.open(Request::Rescue { launch, exec }).await?;
        self.reply::<()>(&stream).await?;
        Ok(stream)
    }

    /// As [`Self::start`] or [`Self::resume`]. An older runner ignores the options, unless they are required.
    pub async fn launch(&self, spec: PodSpec) -> Result<()> {
        match self.call(Request::Launch(spec.clone())).await {
            Err(error) if !may_fall_back(&spec, &error) => Err(error),
            Err(_) if spec.has_served => self.resume(spec.launch).await,
            Err(_) => self.start(spec.launch).await,
            Ok(()) => Ok(()),
        }
    }

    /// What [`Self::launch`] would do with [`PodSpec::update`]. `None`: the release needs a pod of its own.
    #[doc(hidden)]
    pub async fn compare(&self, spec: PodSpec) -> Result<Option<Changes>> {
        match self.call(Request::Compare(spec)).await {
            Err(error) if error.message.starts_with(wire::UNKNOWN_REQUEST) => Ok(None),
            result => result,
        }
    }

    /// As [`Self::launch`], for [`Self::rescue`].
    pub async fn launch_rescue(&self, spec: PodSpec, exec: Exec) -> Result<UnixStream> {
        let stream = self.open(Request::LaunchRescue { spec: spec.clone(), exec: exec.clone() }).await?;
        match self.reply::<()>(&stream).await {
            Err(error) if may_fall_back(&spec, &error) => self.rescue(spec.launch, exec).await,
            result => result.map(|_| stream),
        }
    }

    /// Stops the services gracefully, dependents first. Resolves when the pod is gone, at once if there is none.
    pub async fn stop(&self, pod: &str) -> Result<()> {
        self.call(Request::Stop { pod: pod.into() }).await
    }

    /// Like [`Self::stop`], without grace. It also cuts a stop short.
    pub async fn kill(&self, pod: &str) -> Result<()> {
        self.call(Request::Kill { pod: pod.into() }).await
    }

    pub async fn list(&self) -> Result<Vec<PodStatus>> {
        self.call(Request::List).await
    }

    /// As [`Self::list`], in more detail.
    pub async fn report(&self) -> Result<Vec<crate::PodReport>> {
        self.call(Request::List).await
    }

    /// As [`Self::report`], for the pods whose names start with `prefix`. The runner reads no other pod's cgroups.
    pub async fn report_named(&self, prefix: &str) -> Result<Vec<crate::PodReport>> {
        match self.call(Request::ListNamed { prefix: prefix.into() }).await {
            Err(error) if error.message.starts_with(wire::UNKNOWN_REQUEST) => {
                Ok(self.report().await?.into_iter().filter(|it| it.status.pod.starts_with(prefix)).collect())
            }
            result => result,
        }
    }

    /// One pod's services, or none if it is gone.
    pub async fn services(&self, pod: &str) -> Result<Vec<ServiceReport>> {
        let Some(mut report) = self.report_named(pod).await?.into_iter().find(|it| it.status.pod == pod) else {
            return Ok(Vec::new());
        };
        let measured = tokio::time::timeout(MEASURE_MAX, self.call(Request::ScratchUse { pod: pod.into() })).await;
        let mut written: BTreeMap<String, ScratchUse> = measured.ok().and_then(Result::ok).unwrap_or_default();
        let service = |status: ServiceStatus| {
            fill!(ServiceReport {
                unhealthy: report.unhealthy.remove(&status.name),
                lacks_init: report.without_init.contains(&status.name),
                outside_volumes: written.remove(&status.name),
                status,
            })
        };
        Ok(report.status.services.into_iter().map(service).collect())
    }

    /// Limits each direction of the pod's outbound connections, and returns their bytes since the last call.
    pub async fn meter(&self, pod: &str, bytes_per_second: Option<u64>) -> Result<crate::OutboundBytes> {
        self.call(Request::Meter { pod: pod.into(), bytes_per_second }).await
    }

    /// Connects to a service, or with `None` to the first that listens on the port.
    pub async fn connect(&self, pod: &str, service: Option<&str>, port: u16) -> Result<TcpStream> {
        self.socket(Request::Connect { pod: pod.into(), service: service.map(Into::into), port }).await
    }

    /// Waits for the pod's next connection to [`crate::BUCKET_HOST`].
    pub async fn accept(&self, pod: &str) -> Result<TcpStream> {
        self.socket(Request::Accept { pod: pod.into() }).await
    }

    /// Waits for the pod's next connection to one of its app's hostnames. `None`: the runner is too old.
    pub async fn accept_hairpin(&self, pod: &str) -> Result<Option<TcpStream>> {
        match self.socket(Request::AcceptHairpin { pod: pod.into() }).await {
            Err(error) if error.message.starts_with(wire::UNKNOWN_REQUEST) => Ok(None),
            result => result.map(Some),
        }
    }

    /// Replaces [`PodSpec::hostnames`].
    pub async fn set_hostnames(&self, pod: &str, hostnames: Vec<String>) -> Result<()> {
        self.call(Request::SetHostnames { pod: pod.into(), hostnames }).await
    }

    /// As [`Self::connect`], but never follows one of [`PodSpec::links`].
    pub async fn connect_own(&self, pod: &str, service: Option<&str>, port: u16) -> Result<TcpStream> {
        self.socket(Request::ConnectOwn { pod: pod.into(), service: service.map(Into::into), port }).await
    }

    /// Waits for the pod's next connection to another app, with its name and port. `None`: the runner is too old.
    pub async fn accept_private(&self, pod: &str) -> Result<Option<(TcpStream, (crate::PrivateName, u16))>> {
        match self.addressed_socket(Request::AcceptPrivate { pod: pod.into() }).await {
            Err(error) if error.message.starts_with(wire::UNKNOWN_REQUEST) => Ok(None),
            result => result.map(Some),
        }
    }

    async fn socket(&self, request: Request) -> Result<TcpStream> {
        self.addressed_socket(request).await.map(|(socket, ())| socket)
    }

    pub(crate) async fn addressed_socket<T: DeserializeOwned>(&self, request: Request) -> Result<(TcpStream, T)> {
        let (to, mut fds) = self.reply(&self.open(request).await?).await?;
        let socket = fds.pop().ok_or_else(|| Error::host("cannot receive a socket: too many open files"))?;
        Ok((TcpStream::from_std(socket.into()).or_cannot("register a socket")?, to))
    }

    /// The backlog, then live lines until the pod or the runner is gone. Waits a few seconds for the pod to appear.
    pub async fn logs(&self, pod: &str) -> Result<BoxStream<'static, Line>> {
        let stream = self.open(Request::Logs { pod: pod.into() }).await?;
        self.reply::<()>(&stream).await?;
        let batches = stream::unfold(stream, |stream| async {
            let (lines, _) = wire::receive::<Vec<Line>>(&stream).await.ok()?;
            Some((stream::iter(lines), stream))
        });
        Ok(batches.flatten().fuse().boxed())
    }

    /// Starts a command. The stream carries [`Frame`](crate::exec::Frame)s.
    pub async fn exec(&self, pod: &str, exec: Exec) -> Result<UnixStream> {
        let stream = self.open(Request::Exec { pod: pod.into(), exec }).await?;
        self.reply::<()>(&stream).await?;
        Ok(stream)
    }

    async fn call<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        Ok(self.reply(&self.open(request).await?).await?.0)
    }

    pub(crate) async fn open(&self, request: Request) -> Result<UnixStream> {
        let stream = self.dial().await.map_err(|error| self.unreachable(&error))?;
        wire::send(&stream, &request, &[]).await.map_err(|error| self.unreachable(&error))?;
        Ok(stream)
    }

    async fn dial(&self) -> io::Result<UnixStream> {
        let path = ShortPath::new(&self.socket)?;
        // A unix socket with a full backlog fails at once, where TCP would retry.
        for _ in 0..100 {
            match UnixStream::connect(&path).await {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                result => return result,
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    async fn reply<T: DeserializeOwned>(&self, stream: &UnixStream) -> Result<(T, Vec<OwnedFd>)> {
        let (reply, fds) = wire::receive::<Result<T>>(stream).await.map_err(|error| self.unreachable(&error))?;
        Ok((reply?, fds))
    }

    fn unreachable(&self, error: &io::Error) -> Error {
        let message = format!(
            "cannot reach the container runner at {}: {error}\nCheck that `bocage runner` is running.",
            self.socket.display()
        );
        Error::new(ErrorKind::Unreachable, message)
    }
}

fn may_fall_back(spec: &PodSpec, error: &Error) -> bool {
    error.message.starts_with(wire::UNKNOWN_REQUEST) && !spec.options.are_required() && spec.links.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_older_runner_gets_the_launch_unless_its_options_are_required() {
        let directory = tempfile::tempdir().unwrap();
        let client = Client::new(directory.path().join("socket"));
        let listener = tokio::net::UnixListener::bind(&client.socket).unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let answer = match wire::receive(&stream).await.unwrap().0 {
                    Request::Start(_) => "start",
                    Request::Resume(_) => "resume",
                    Request::Rescue { .. } => "rescue",
                    Request::List => "list",
                    _ => wire::UNKNOWN_REQUEST,
                };
                wire::send(&stream, &Result::<()>::Err(Error::host(answer)), &[]).await.unwrap();
            }
        });
        let mut spec = PodSpec::default();
        assert_eq!(client.launch(spec.clone()).await.unwrap_err().message, "start");
        spec.has_served = true;
        assert_eq!(client.launch(spec.clone()).await.unwrap_err().message, "resume");
        assert_eq!(client.launch_rescue(spec.clone(), Exec::default()).await.unwrap_err().message, "rescue");
        spec.options.values.insert(bocage_workload::Value::Url);
        assert_eq!(client.launch(spec).await.unwrap_err().message, wire::UNKNOWN_REQUEST);
        assert!(client.compare(PodSpec::default()).await.unwrap().is_none());
        assert!(client.accept_hairpin("p").await.unwrap().is_none());
        assert_eq!(client.report_named("p").await.unwrap_err().message, "list");
    }
}
