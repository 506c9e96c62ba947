//! `bocage exec APP COMMAND`: runs a command in a running container.

pub(super) mod rescue;

use std::{
    io::{self, IsTerminal as _, Read as _, Write as _},
    process::ExitCode,
};

use bocage_api::words::Code;
use bocage_client::{
    authority::Owned,
    control::{Control, hosts},
    failure::{Exit, Failure},
    group,
    invocation::Invocation,
};
use bocage_formats::exec::Frame;
use clap::Args;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::mpsc,
    task::JoinSet,
};

use crate::terminal::{self, Raw, Resizes};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage exec shop
  bocage exec shop --service db -- psql -U postgres < dump.sql
  bocage exec --rescue shop -- rm /data/big.log

The exit status is the command's.")]
pub(crate) struct Exec {
    /// App name
    app: String,
    /// The command and its arguments
    #[arg(trailing_var_arg = true, default_value = "/bin/sh")]
    command: Vec<String>,
    /// Compose service [default: the public or only one]
    #[arg(long, short)]
    service: Option<String>,
    /// Instance number [default: the newest running one]
    #[arg(long, value_name = "N")]
    instance: Option<u64>,
    /// Stop the app, run the command on its volumes without its services, and then restore its scale
    #[arg(long, conflicts_with = "instance")]
    rescue: bool,
    /// User in the container [default: the service's]
    #[arg(long, short)]
    user: Option<String>,
    /// Allocate no terminal, even if this is one
    #[arg(long, short = 'T')]
    no_tty: bool,
    /// Docker's flags, for what is the default here
    #[arg(short = 'i', short_alias = 't', hide = true, action = clap::ArgAction::Count)]
    _interactive: u8,
}

impl Exec {
    pub(crate) async fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let mut app = Owned::find(at, &self.app).await?;
        // A rescue is for the volumes, which the main app has.
        if !self.rescue {
            app = group::part_for(app, self.service.as_ref(), None).await;
        }
        let Owned { tenant, control, cell } = app;
        let tty = terminal::size().filter(|_| !self.no_tty && io::stdin().is_terminal());
        let exec = bocage_formats::exec::Exec { service: self.service, command: self.command, user: self.user, tty };
        if self.rescue {
            return Box::pin(rescue::run(&control, &tenant, cell, &exec)).await;
        }
        let attempt = async {
            let node = hosts::of_container(&control, cell, self.instance).await?;
            session(&control, &format!("{node}/exec"), &self.app, &exec).await
        };
        match attempt.await {
            Err(failure) if failure.exit != Exit::Indefinite => Err(rescue::suggest(&control, cell, failure).await),
            result => result,
        }
    }
}

async fn session(
    control: &Control,
    path: &str,
    app: &str,
    exec: &bocage_formats::exec::Exec,
) -> Result<ExitCode, Failure> {
    let body = serde_json::to_vec(exec).expect("it is plain JSON").into();
    let (reader, writer) = tokio::io::split(control.upgrade(path, body).await?);
    let _raw = exec.tty.and_then(|_| Raw::enter());
    // Dropping it closes the connection, which ends the command.
    let mut input = JoinSet::new();
    input.spawn(send_input(writer));
    show_output(reader).await.map_err(|error| {
        Failure::new(Exit::Indefinite, Code::Lost, format!("the session ended before the command did: {error}"))
            .next(format!("check whether the instance restarted: bocage status {app}"))
    })
}

async fn send_input(mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let (sender, mut typed) = mpsc::channel(4);
    // A thread of its own, because a blocked read must not keep the process alive.
    std::thread::spawn(move || {
        let mut bytes = vec![0; 32 << 10];
        while let Ok(length @ 1..) = io::stdin().read(&mut bytes) {
            sender.blocking_send(Frame::Stdin(bytes[..length].to_vec()))?;
        }
        sender.blocking_send(Frame::CloseStdin)
    });
    let mut resizes = Resizes::listen()?;
    loop {
        let frame = tokio::select! {
            Some(frame) = typed.recv() => Some(frame),
            size = resizes.next() => size.map(|(columns, rows)| Frame::Resize(columns, rows)),
        };
        if let Some(frame) = frame {
            frame.write(&mut to).await?;
        }
    }
}

async fn show_output(mut from: impl AsyncRead + Unpin) -> io::Result<ExitCode> {
    loop {
        match Frame::read(&mut from).await?.ok_or(io::ErrorKind::ConnectionReset)? {
            Frame::Stdout(bytes) => io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush())?,
            Frame::Stderr(bytes) => io::stderr().write_all(&bytes)?,
            Frame::Exit(status) => return Ok(u8::try_from(status).unwrap_or(u8::MAX).into()),
            Frame::Stdin(_) | Frame::CloseStdin | Frame::Resize(..) => {}
        }
    }
}
