//! Resolves `USER[:GROUP]` against a container's own account files.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use rustix::fs::ResolveFlags;

use super::{Plan, filesystem};
use crate::host::privilege::{IDS, Mode};
use crate::host::sys;
use crate::{Error, Result};

/// Of `/etc/passwd` and of `/etc/group`.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    /// Includes `gid`.
    pub groups: Vec<u32>,
}

/// `user` overrides the service's.
pub(super) fn of(plan: &Plan, container: usize, user: Option<&str>) -> Result<User> {
    let service = plan.service_of(container);
    let user = user.or(service.user.as_deref()).or(service.image.config.user.as_deref()).unwrap_or_default();
    let root = filesystem::root(plan, container);
    let user = resolve_user(user, &read(&root, "/etc/passwd")?, &read(&root, "/etc/group")?)?;
    Ok(if plan.mode == Mode::SingleId { User::default() } else { user })
}

/// The runtime reads these files too, and would hang on a named pipe.
fn read(root: &Path, path: &str) -> Result<String> {
    let Ok(found) = sys::resolve(root, path.as_ref(), ResolveFlags::IN_ROOT) else { return Ok(String::new()) };
    let mut bytes = Vec::new();
    let is_read = found.metadata().is_ok_and(|it| it.is_file() && it.len() <= FILE_BYTES_MAX)
        && File::open(sys::path_of(&found)).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)).is_ok();
    if !is_read {
        return Err(Error::app(format!("its {path} is not a regular file of at most 1 MiB\nCorrect the image.")));
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Follows Docker: a number needs no entry, and a named group replaces the user's supplementary groups.
pub fn resolve_user(user: &str, passwd: &str, groups: &str) -> Result<User> {
    let (user, group) = user.trim().split_once(':').unwrap_or((user.trim(), ""));
    let uid = id(if user.is_empty() { "0" } else { user }, passwd, "user", "/etc/passwd")?;
    let account = entries(passwd).find(|it| it.0 == user).or_else(|| entries(passwd).find(|it| it.1 == uid));
    let primary = if group.is_empty() { account.map_or("0", |it| it.2) } else { group };
    let gid = id(primary, groups, "group", "/etc/group")?;
    let mut all = vec![gid];
    if let (Some((name, ..)), "") = (account, group) {
        let joined = entries(groups).filter(|it| it.2.split(',').any(|member| member.trim() == name));
        all.extend(joined.map(|it| it.1).filter(|id| *id != gid && *id < IDS));
    }
    Ok(User { uid, gid, groups: all })
}

/// The name, the id, and the fourth field: a user's group or a group's members.
fn entries(file: &str) -> impl Iterator<Item = (&str, u32, &str)> {
    file.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let mut fields = line.trim().split(':');
        Some((fields.next()?, fields.nth(1)?.parse().ok()?, fields.next().unwrap_or_default()))
    })
}

fn id(name: &str, file: &str, kind: &str, path: &str) -> Result<u32> {
    match name.parse().ok().or_else(|| entries(file).find(|it| it.0 == name).map(|it| it.1)) {
        Some(id) if id < IDS => Ok(id),
        Some(id) => Err(Error::app(format!("{kind} id {id} is out of range\nSet `user` to ids below {IDS}."))),
        None if name == "root" => Ok(0),
        None => Err(Error::app(format!(
            "there is no {kind} {name:?} in the image's {path}\nCreate it in the image, or set `user` to numeric ids."
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_resolve_as_in_docker() {
        let resolve = |user| resolve_user(user, "junk\r\napp:x:7:8::/:/bin/sh\r\n", "app:x:8:\nssl:x:9:other,app");
        for (user, uid, groups) in
            [("", 0, &[0][..]), ("app", 7, &[8, 9]), ("7", 7, &[8, 9]), ("app:ssl", 7, &[9]), ("42", 42, &[0])]
        {
            assert_eq!(resolve(user), Ok(User { uid, gid: groups[0], groups: groups.into() }), "{user}");
        }
        assert!(resolve("app:nope").unwrap_err().message.contains("no group \"nope\""));
        assert!(resolve("65536").unwrap_err().message.contains("out of range"));
    }
}
