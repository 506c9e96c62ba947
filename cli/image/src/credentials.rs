//! The logins that `docker login` and `podman login` store.

use std::{
    fs::File,
    io::BufReader,
    path::{Path, PathBuf},
};

use docker_credential::{CredentialRetrievalError as Failure, DockerCredential, get_credential_from_reader};
use oci_client::secrets::RegistryAuth;

use crate::{Job, blocking};

/// The user name with which Azure's registry accepts an identity token as a password.
const TOKEN_USER: &str = "00000000-0000-0000-0000-000000000000";

pub(crate) struct Login {
    pub(crate) auth: RegistryAuth,
    /// Completes "denied access ...".
    pub(crate) origin: String,
}

/// A broken file or helper is not an error yet, because the image may be public.
pub(crate) async fn find(name: &oci_client::Reference, job: &Job<'_>) -> Login {
    let under = |variable, rest| job.variable(variable).map(|directory| Path::new(directory).join(rest));
    let at_home = |rest| under(if cfg!(windows) { "USERPROFILE" } else { "HOME" }, rest);
    let files = [
        job.variable("REGISTRY_AUTH_FILE").map(PathBuf::from),
        under("DOCKER_CONFIG", "config.json").or_else(|| at_home(".docker/config.json")),
        under("XDG_RUNTIME_DIR", "containers/auth.json"),
        under("XDG_CONFIG_HOME", "containers/auth.json").or_else(|| at_home(".config/containers/auth.json")),
    ];
    let servers = match name.registry() {
        "docker.io" => vec!["https://index.docker.io/v1/".to_owned(), "docker.io".to_owned()],
        other => vec![other.to_owned()],
    };
    blocking(move || {
        let mut origin = "without credentials".to_owned();
        for (path, server) in files.iter().flatten().flat_map(|path| servers.iter().map(move |it| (path, it))) {
            let Ok(file) = File::open(path) else { continue };
            let auth = match get_credential_from_reader(BufReader::new(file), server) {
                Ok(DockerCredential::UsernamePassword(user, _)) if user.is_empty() => continue,
                Ok(DockerCredential::UsernamePassword(user, password)) => RegistryAuth::Basic(user, password),
                Ok(DockerCredential::IdentityToken(token)) => RegistryAuth::Basic(TOKEN_USER.into(), token),
                Err(Failure::NoCredentialConfigured) => continue,
                Err(failure) => {
                    let reason = match failure {
                        // The helper's output may hold a secret.
                        Failure::HelperFailure { helper, .. } => format!("{helper} returned none"),
                        other => other.to_string(),
                    };
                    origin = format!("without credentials ({}: {reason})", path.display());
                    continue;
                }
            };
            return Login { auth, origin: format!("with the credentials from {}", path.display()) };
        }
        Login { auth: RegistryAuth::Anonymous, origin }
    })
    .await
}
