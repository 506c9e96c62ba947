//! Writes an exported volume to a file or to stdout.

use std::{
    io::{IsTerminal as _, Write},
    path::Path,
};

use bocage_client::failure::{Exit, Failure};

/// A file appears only when it is whole.
pub(super) async fn save(
    file: &Path,
    export: impl AsyncFnOnce(&mut dyn Write) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if file == "-" {
        if std::io::stdout().is_terminal() {
            return Err(
                Failure::new(Exit::Usage, "terminal", "an archive cannot be shown on a terminal").next("name a file")
            );
        }
        return export(&mut std::io::stdout()).await;
    }
    if file.exists() {
        return Err(Failure::new(Exit::Conflict, "exists", format!("{} already exists", file.display()))
            .next("choose another file name"));
    }
    let failed = |error| Failure::io(file.display(), &error);
    let partial = tempfile::NamedTempFile::new_in(file.with_file_name(".")).map_err(failed)?;
    export(&mut &partial).await?;
    partial.as_file().sync_all().and_then(|()| bocage_api::durable::rename(partial.path(), file)).map_err(failed)
}
