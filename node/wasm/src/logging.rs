//! `wasi:logging`, written to the app's log.
use bocage_node_core::runtime::Stream;
use wasmtime::component::{ComponentType, Lift, Linker};

use crate::guest::Guest;

#[derive(Clone, Copy, Debug, PartialEq, PartialOrd, ComponentType, Lift)]
#[component(enum)]
#[repr(u8)]
#[expect(dead_code, reason = "guests construct the variants")]
enum Level {
    #[component(name = "trace")]
    Trace,
    #[component(name = "debug")]
    Debug,
    #[component(name = "info")]
    Info,
    #[component(name = "warn")]
    Warn,
    #[component(name = "error")]
    Error,
    #[component(name = "critical")]
    Critical,
}

pub(super) fn link(linker: &mut Linker<Guest>) -> wasmtime::Result<()> {
    for name in ["wasi:logging/logging", "wasi:logging/logging@0.1.0-draft"] {
        linker.instance(name)?.func_wrap("log", |store, (level, context, message): (Level, String, String)| {
            let stream = if level < Level::Warn { Stream::Stdout } else { Stream::Stderr };
            let (level, colon) = (format!("{level:?}").to_uppercase(), if context.is_empty() { "" } else { ": " });
            store.data().app.output(stream).print(&format!("{level} {context}{colon}{message}"));
            Ok(())
        })?;
    }
    Ok(())
}
