//! Bugs that the model test injects, to show that it finds them. They do not exist outside tests.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// A flush evicts a row that was rewritten since it read it.
    BlindEviction,
    /// A deletion leaves the row in the pages visible.
    NoTombstone,
    /// A pass does not mark older versions.
    UnmarkedVersions,
    /// A replica releases a segment without storing the chunks in use.
    HastyRelease,
}

#[cfg(test)]
thread_local!(pub(crate) static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) });

impl Bug {
    pub(crate) fn is_planted(self) -> bool {
        #[cfg(test)]
        let planted = PLANTED.get();
        #[cfg(not(test))]
        let planted = None;
        planted == Some(self)
    }
}
