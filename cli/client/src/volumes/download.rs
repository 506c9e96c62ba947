//! Receives an exported volume, and notices when it breaks off.

use std::io::Write;

use bocage_api::{
    volumes::{COMPLETE_UNTIL, SNAPSHOT},
    words::Code,
};
use bocage_protocol::id::CellId;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::Body;

use crate::{
    control::{Control, encode},
    copies,
    failure::{Exit, Failure},
    progress::Progress,
    say,
};

/// From the node that the CLI is connected to. No member of the app needs to be reachable.
pub async fn retained(
    control: &Control,
    cell: CellId,
    name: &str,
    snapshot: Option<u64>,
    to: impl Write,
) -> Result<(), Failure> {
    let which = snapshot.map(|id| format!("&snapshot={id}")).unwrap_or_default();
    let response = control.stream(&format!("/v1/cells/{cell}/retained?volume={}{which}", encode(name))).await?;
    let complete_until = response.headers().get(COMPLETE_UNTIL).and_then(|it| it.to_str().ok()?.parse().ok());
    if snapshot.is_none() {
        say::warning(format!("this node's copy is {}", copies::age(complete_until)));
    } else if !response.headers().contains_key(SNAPSHOT) {
        return Err(Failure::new(Exit::Failed, "unsupported", "this node is too old to export a retained snapshot")
            .next("leave out --snapshot, or use --replica"));
    }
    receive(control, name, 0, response.into_body(), to).await
}

pub async fn receive(
    control: &Control,
    name: &str,
    total: u64,
    mut body: impl Body<Data = Bytes, Error: std::fmt::Display> + Unpin,
    mut to: impl Write,
) -> Result<(), Failure> {
    let (progress, mut done) = (Progress::new(control.say, format!("exporting {name}")), 0);
    let unwritten = |error| Failure::io("cannot write the archive", &error);
    while let Some(frame) = body.frame().await {
        let cut = |error| {
            Failure::new(Exit::Failed, Code::Lost, format!("the archive is incomplete: {error}"))
                .next("export it again")
        };
        let bytes = frame.map_err(cut)?.into_data().unwrap_or_default();
        to.write_all(&bytes).map_err(unwritten)?;
        done += bytes.len() as u64;
        progress.set(done, total.max(done));
    }
    to.flush().map_err(unwritten)
}
