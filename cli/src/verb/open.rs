//! `bocage open [APP]`: prints an app's URL and opens it in a browser.
use std::{
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use bocage_client::{
    addresses,
    failure::{Exit, Failure},
    invocation::Invocation,
    project::manifest::Found,
};
use clap::Args;
use serde::Serialize;

use crate::say::{Results as _, Say};

/// The program that hands a URL to the default browser.
const OPENER: &str = if cfg!(windows) {
    "explorer"
} else if cfg!(target_os = "macos") {
    "open"
} else {
    "xdg-open"
};

#[derive(Debug, Args)]
#[command(
    after_help = "The browser is the program named by $BROWSER, or your system's default. The URL is always printed on stdout."
)]
pub(crate) struct Open {
    /// App name [default: from the manifest in the current directory]
    app: Option<String>,
    /// Only print the URL
    #[arg(long)]
    no_browser: bool,
}

#[derive(Serialize)]
struct Address {
    app: String,
    host: String,
    url: String,
}

impl Open {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let app = match self.app {
            Some(app) => app,
            None => Found::at(Path::new(".")).map_err(|it| it.next("name the app: bocage open APP"))?.manifest.app,
        };
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let host = control.app(tenant.id(), &app).await?.and_then(|found| found.hosts.into_iter().next());
        let host = host.ok_or_else(|| {
            Failure::new(Exit::NotFound, "not-found", format!("app {app:?} was not found for your tenant on this node"))
                .next("deploy it with `bocage deploy`, or list your apps with `bocage apps`")
        })?;
        let cell = control.cell_of(tenant.id(), &app).await?;
        let url = match addresses::https_url(&control, cell, Duration::ZERO).await {
            Some(url) => url,
            None => addresses::url(&host, &addresses::edge_of(&control).await?),
        };
        let address = Address { app, host, url };
        at.say.result(&address, |address| format!("{}\n", address.url));
        if !self.no_browser {
            in_browser(&address.url, at.say);
        }
        Ok(())
    }
}

pub(super) fn in_browser(url: &str, say: Say) {
    let browser = std::env::var_os("BROWSER").filter(|it| !it.is_empty()).unwrap_or_else(|| OPENER.into());
    // Not awaited, because a browser may run until its window closes.
    let started =
        Command::new(&browser).arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    if let Err(error) = started {
        say.step(format!("Cannot start {}: {error}. Open the URL yourself, or set BROWSER.", browser.display()));
    }
}
