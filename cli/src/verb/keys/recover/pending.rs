//! A recovery that waits for an invite. `login` finishes it, where it would otherwise create another tenant.
//!
//! The file beside the key names the kit and the recovery keys, and holds no secret.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use bocage_api::{access::Access, durable};
use bocage_client::{
    failure::{Exit, Failure},
    folders::beside,
    invocation::Invocation,
};

use super::{Recovered, Recovery, Sources};

fn path_of(key: &Path) -> PathBuf {
    beside(key, ".recovering")
}

pub(super) fn save(key: &Path, sources: &Sources) -> io::Result<()> {
    let text = serde_json::to_vec(&sources.absolute()?)?;
    durable::create_parents(key)?;
    durable::write(&path_of(key), text)
}

pub(super) fn clear(key: &Path) -> Result<(), Failure> {
    let path = path_of(key);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Failure::io(path.display(), &error)),
        _ => Ok(()),
    }
}

/// Finishes the recovery of this key, if one is waiting, and returns what the invite was exchanged for.
pub(crate) async fn resume(at: &Invocation, key: &Path, invite: Option<&Access>) -> Result<Option<Access>, Failure> {
    let path = path_of(key);
    if !path.exists() || (invite.is_none() && key.exists()) {
        return Ok(None);
    }
    let cancel = format!("to give up the recovery, delete {}", path.display());
    if invite.is_none() {
        return Err(Failure::new(Exit::Usage, "invite", "the recovery of your key is waiting for an invite")
            .next(format!("ask a hoster for one, and run bocage login INVITE; {cancel}")));
    }
    at.say.step("Finishing the recovery of your key.");
    let finish = async {
        let read = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<Sources>(&bytes)?));
        let sources = read.map_err(|error| Failure::io(path.display(), &error))?;
        Box::pin(Recovery { at, path: key, sources: &sources, invite, dirs: Vec::new() }.run()).await
    };
    let Recovered { text, access, .. } = finish.await.map_err(|failure| {
        failure.next(format!("repeat `bocage keys recover` with --invite and a valid invite; {cancel}"))
    })?;
    at.say.step(text);
    Ok(access)
}
