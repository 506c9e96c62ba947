//! `[env]` and secrets through `wasi:config` and Spin's variables. They are in the guest's environment too.
use wasmtime::component::{ComponentType, Lift, Linker, Lower};

use crate::{app::App, guest::Guest};

#[derive(ComponentType, Lift, Lower)]
#[component(variant)]
enum ConfigError {
    #[component(name = "upstream")]
    Upstream(String),
    #[component(name = "io")]
    Io(String),
}

#[derive(ComponentType, Lift, Lower)]
#[component(variant)]
enum SpinError {
    #[component(name = "invalid-name")]
    InvalidName(String),
    #[component(name = "undefined")]
    Undefined(String),
    #[component(name = "provider")]
    Provider(String),
    #[component(name = "other")]
    Other(String),
}

pub(super) fn link(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    // The versions differ only in name.
    for version in ["0.2.0-rc.1", "0.2.0-draft", "0.2.0-draft-2024-09-27"] {
        let mut config = linker.instance(&format!("wasi:config/store@{version}"))?;
        config.func_wrap("get", |store, (name,): (String,)| {
            Ok((Ok::<_, ConfigError>(store.data().app.variable(&name).cloned()),))
        })?;
        config.func_wrap("get-all", |store, ()| Ok((Ok::<_, ConfigError>(store.data().app.env.clone()),)))?;
    }
    linker
        .instance("fermyon:spin/variables@2.0.0")?
        .func_wrap("get", |store, (name,)| Ok((spin_get(&store.data().app, name),)))?;
    if linker.engine().get_concurrency_support() {
        linker.instance("spin:variables/variables@3.0.0")?.func_wrap_concurrent("get", |store, (name,)| {
            Box::pin(async move { Ok((store.with(|mut store| spin_get(&store.data_mut().app, name)),)) })
        })?;
    }
    Ok(())
}

/// Spin's names are lower case and environments are upper case, so `api_key` also finds `API_KEY`.
fn spin_get(app: &App, name: String) -> Result<String, SpinError> {
    app.variable(&name).or_else(|| app.variable(&name.to_uppercase())).cloned().ok_or(SpinError::Undefined(name))
}
