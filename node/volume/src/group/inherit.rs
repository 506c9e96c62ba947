//! A replica that has installed an image fetches the history from before it, so that the history belongs to the app.
//!
//! It asks each peer for the times before the earliest that it has, until none has more. The peer sends an [`Answer`].
//! After an offer, the replica asks for each chunk of the stream with one byte.
use std::{
    fs,
    io::{self, BufWriter},
    sync::Arc,
    time::Duration,
};

use bocage_task::try_blocking;
use minicbor::{Decode, Encode};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use super::{
    Group,
    earlier::{Dates, Earlier},
    limits::Allowance,
    record,
    running::Running,
};
use crate::{
    Error, Node, Notice, Result,
    codec::{decode, encode},
    condition::without_paths,
    history::{Excerpt, receive},
    host::unix_ms,
    links::Purpose,
    socket::{CHUNK_BYTES, Inflow, Outflow, read_frame, write_frame},
};

/// This file exists until the history has been fetched. It holds the earliest time that the replica has, once known.
const WANTED: &str = "history-wanted";
/// Histories that one node fetches at the same time.
pub(crate) const HISTORY_COPIES_MAX: usize = 2;
/// Chunks in flight. Commits on the same link queue behind them.
const WINDOW_CHUNKS: usize = 2;
/// The wait for the replica's own history to begin, and for peers that do not answer.
const PEER_WAIT_MAX: Duration = Duration::from_mins(1);
const ANSWER_MAX: Duration = Duration::from_secs(5);
const CHUNK_MAX: Duration = Duration::from_secs(30);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(500);

#[derive(Encode, Decode)]
enum Answer {
    #[n(0)]
    Nothing,
    /// It is behind, or is fetching the history itself.
    #[n(1)]
    Later,
    #[n(2)]
    Offer(#[n(0)] Dates),
}

/// Where a replica's own history begins.
enum Beginning {
    /// The app keeps none.
    Never,
    /// The daemon has not set the window.
    Unknown,
    NotYet,
    At(u64),
}

impl Running {
    fn beginning(&self) -> Beginning {
        match self.ageing.window_ms() {
            _ if self.replica.control().timeline.is_none() => Beginning::Never,
            Some(0) => Beginning::Never,
            None => Beginning::Unknown,
            Some(_) => self.replica.disk().history.earliest_ms(u64::MAX).map_or(Beginning::NotYet, Beginning::At),
        }
    }

    /// The newest history that begins before `before_ms`.
    fn offer_history(&self, before_ms: u64) -> (Answer, Option<Excerpt>) {
        let (uptime_ms, until_ms) = (self.ageing.uptime_ms(), self.known_until_ms());
        let own = self.replica.disk().history.before(before_ms);
        if own.is_some() && until_ms.saturating_add(1) < before_ms {
            return (Answer::Later, None);
        }
        let own = own.map(|excerpt| (Dates { until_ms, ended_ms: uptime_ms, uptime_ms }, excerpt));
        let earlier = self.earlier.iter().filter_map(|it| Some((it.dates(uptime_ms), it.history.before(before_ms)?)));
        match own.or_else(|| earlier.max_by_key(|(dates, _)| dates.until_ms)) {
            Some((dates, excerpt)) => (Answer::Offer(dates), Some(excerpt)),
            None if self.group.is_fetching_history() => (Answer::Later, None),
            None => (Answer::Nothing, None),
        }
    }
}

impl Group {
    /// Call this before an image replaces the replica.
    pub(super) fn want_history(&self) -> io::Result<()> {
        record::save(&self.directory, WANTED, &None::<u64>)?;
        self.history_wanted.notify_one();
        Ok(())
    }

    pub(crate) fn is_fetching_history(&self) -> bool {
        self.directory.join(WANTED).exists()
    }

    pub(super) async fn follow_history(self: &Arc<Self>) {
        loop {
            let Some(earliest_ms) = record::load::<Option<u64>>(&self.directory, WANTED) else {
                self.history_wanted.notified().await;
                continue;
            };
            tokio::select! {
                biased;
                () = self.history_wanted.notified() => {}
                () = self.inherit(earliest_ms) => {
                    if let Err(error) = fs::remove_file(self.directory.join(WANTED)) {
                        tracing::warn!(group = ?self.id, %error, "cannot record that the volumes' history was fetched");
                        sleep(PEER_WAIT_MAX).await;
                    }
                }
            }
        }
    }

    pub(super) fn report_lost_history(&self, before_ms: u64, reason: &str) {
        let reason = without_paths(reason.lines().next().unwrap_or_default());
        self.notices.push(self.id, Notice::HistoryLost { before_ms, reason });
    }

    async fn inherit(self: &Arc<Self>, earliest_ms: Option<u64>) {
        let Some(mut before_ms) = (if earliest_ms.is_some() { earliest_ms } else { self.await_beginning().await })
        else {
            return;
        };
        let (mut advanced, mut is_answered) = (Instant::now(), false);
        loop {
            let (mut is_open, mut failure) = (false, None);
            let peers = self.with(|running| running.replica.contacts()).await.unwrap_or_default();
            for peer in peers {
                match self.ask_for_history(peer, before_ms).await {
                    Ok((Answer::Nothing, _)) => is_answered = true,
                    Ok((Answer::Later, _)) | Err(_) => is_open = true,
                    Ok((Answer::Offer(_), probe)) => {
                        drop(probe);
                        is_open = true;
                        match self.fetch_history(peer, before_ms).await {
                            Ok(earliest_ms) => (before_ms, advanced, is_answered) = (earliest_ms, Instant::now(), true),
                            Err(error) => failure = Some(error.to_string()),
                        }
                    }
                }
            }
            if !is_open {
                return;
            }
            if advanced.elapsed() > PEER_WAIT_MAX {
                let silence = (!is_answered).then(|| "no other copy has supplied it".to_owned());
                return failure.or(silence).iter().for_each(|reason| self.report_lost_history(before_ms, reason));
            }
            sleep(ASK_AGAIN_AFTER).await;
        }
    }

    async fn await_beginning(&self) -> Option<u64> {
        let began = Instant::now();
        loop {
            let is_late = began.elapsed() > PEER_WAIT_MAX;
            match self.with(|running| running.beginning()).await {
                Ok(Beginning::At(earliest_ms)) => return Some(earliest_ms),
                Ok(Beginning::Never) => return None,
                Ok(Beginning::NotYet) if is_late => {
                    self.report_lost_history(unix_ms(), "its disk has no room for it");
                    return None;
                }
                _ if is_late => return None,
                _ => sleep(ASK_AGAIN_AFTER / 2).await,
            }
        }
    }

    /// A peer of release 0.3.0 hangs up.
    async fn ask_for_history(&self, peer: Node, before_ms: u64) -> io::Result<(Answer, UnixStream)> {
        let mut stream = self.links.dial(peer, Purpose::History(self.id, before_ms)).await?;
        let answer = decode(&timeout(ANSWER_MAX, read_frame(&mut stream)).await??)?;
        Ok((answer, stream))
    }

    /// Returns the earliest time that the replica can restore afterwards.
    async fn fetch_history(self: &Arc<Self>, peer: Node, before_ms: u64) -> Result<u64> {
        let _turn = self.history_copies.acquire().await;
        let (Answer::Offer(mut dates), mut stream) = self.ask_for_history(peer, before_ms).await? else {
            return Err(Error::Unavailable("the other copy no longer has it".into()));
        };
        dates.until_ms = dates.until_ms.min(before_ms.saturating_sub(1));
        let (built, cancelled, (sender, chunks)) = (self.scratch(), self.stop.child_token(), mpsc::channel(1));
        let input = Allowance::spare(self, "the history").meter(Inflow::new(chunks), cancelled.clone());
        let (mut input, _wanted) = (self.share_of_copies().pace(input), cancelled.drop_guard());
        let store = try_blocking::<_, Error>(move || Ok((receive(&built.0, &mut input)?, built)));
        let download = async move {
            stream.write_all(&[0; WINDOW_CHUNKS]).await?;
            loop {
                let chunk = timeout(CHUNK_MAX, read_frame(&mut stream)).await.map_err(io::Error::from)??;
                if chunk.is_empty() || sender.send(chunk).await.is_err() {
                    return Ok(());
                }
                stream.write_u8(0).await?;
            }
        };
        let ((control, built), ()) = tokio::try_join!(store, download)?;
        let adopt = move |running: &mut Running| Earlier::adopt(running, &built.0, &control, dates);
        let earliest_ms = self.with(adopt).await??;
        record::save(&self.directory, WANTED, &Some(earliest_ms))?;
        Ok(earliest_ms)
    }

    pub(crate) async fn serve_history(&self, to: Node, before_ms: u64, mut stream: UnixStream) -> Result<()> {
        self.authorise(to).await?;
        let (answer, excerpt) = self.with(move |running| running.offer_history(before_ms)).await?;
        write_frame(&mut stream, &encode(&answer)).await?;
        let Some(excerpt) = excerpt else { return Ok(()) };
        let (sender, mut chunks) = mpsc::channel(1);
        timeout(CHUNK_MAX, stream.read_u8()).await.map_err(io::Error::from)??;
        let read = try_blocking::<_, Error>(move || {
            Ok(excerpt.write(&mut BufWriter::with_capacity(CHUNK_BYTES, Outflow(sender)))?)
        });
        let send = async move {
            while let Some(chunk) = chunks.recv().await {
                write_frame(&mut stream, &chunk).await?;
                timeout(CHUNK_MAX, stream.read_u8()).await.map_err(io::Error::from)??;
            }
            write_frame(&mut stream, &[]).await?;
            // Closing first would fail the receiver's last requests.
            let _ = timeout(CHUNK_MAX, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
            Ok(())
        };
        tokio::try_join!(read, send).map(drop)
    }
}
