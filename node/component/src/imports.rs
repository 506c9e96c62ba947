//! Whether a component can run here, with reasons that its author can act on. Asked before anything is compiled or run,
//! as far as the bytes tell.
use bocage_node_core::runtime::StartError;
use wasmparser::{ComponentTypeRef, Parser, Payload};

/// What a component must export.
const HANDLER: &str = "wasi:http/incoming-handler@0.2";
const HANDLER_0_3: &str = "wasi:http/handler@0.3";

/// Interfaces that guests may import, each in all versions compatible with the one named.
const PROVIDED: &[&str] = &[
    "fermyon:spin/key-value@2.0",
    "fermyon:spin/variables@2.0",
    "wasi:cli/environment@0.2",
    "wasi:cli/exit@0.2",
    "wasi:cli/stderr@0.2",
    "wasi:cli/stdin@0.2",
    "wasi:cli/stdout@0.2",
    "wasi:cli/terminal-input@0.2",
    "wasi:cli/terminal-output@0.2",
    "wasi:cli/terminal-stderr@0.2",
    "wasi:cli/terminal-stdin@0.2",
    "wasi:cli/terminal-stdout@0.2",
    "wasi:clocks/monotonic-clock@0.2",
    "wasi:clocks/wall-clock@0.2",
    "wasi:config/store@0.2.0-draft",
    "wasi:config/store@0.2.0-draft-2024-09-27",
    "wasi:config/store@0.2.0-rc.1",
    "wasi:filesystem/preopens@0.2",
    "wasi:filesystem/types@0.2",
    "wasi:http/outgoing-handler@0.2",
    "wasi:http/types@0.2",
    "wasi:io/error@0.2",
    "wasi:io/poll@0.2",
    "wasi:io/streams@0.2",
    "wasi:keyvalue/atomics@0.2.0-draft",
    "wasi:keyvalue/atomics@0.2.0-draft2",
    "wasi:keyvalue/batch@0.2.0-draft",
    "wasi:keyvalue/batch@0.2.0-draft2",
    "wasi:keyvalue/store@0.2.0-draft",
    "wasi:keyvalue/store@0.2.0-draft2",
    "wasi:logging/logging",
    "wasi:logging/logging@0.1.0-draft",
    "wasi:random/insecure-seed@0.2",
    "wasi:random/insecure@0.2",
    "wasi:random/random@0.2",
    "wasi:sockets/instance-network@0.2",
    "wasi:sockets/ip-name-lookup@0.2",
    "wasi:sockets/network@0.2",
    "wasi:sockets/tcp-create-socket@0.2",
    "wasi:sockets/tcp@0.2",
    "wasi:sockets/udp-create-socket@0.2",
    "wasi:sockets/udp@0.2",
];

/// Provided only by nodes that enable WASI 0.3.
const PROVIDED_0_3: &[&str] = &[
    "spin:key-value/key-value@3.0",
    "spin:variables/variables@3.0",
    "wasi:cli/environment@0.3",
    "wasi:cli/exit@0.3",
    "wasi:cli/stderr@0.3",
    "wasi:cli/stdin@0.3",
    "wasi:cli/stdout@0.3",
    "wasi:cli/terminal-input@0.3",
    "wasi:cli/terminal-output@0.3",
    "wasi:cli/terminal-stderr@0.3",
    "wasi:cli/terminal-stdin@0.3",
    "wasi:cli/terminal-stdout@0.3",
    "wasi:cli/types@0.3",
    "wasi:clocks/monotonic-clock@0.3",
    "wasi:clocks/system-clock@0.3",
    "wasi:clocks/types@0.3",
    "wasi:filesystem/preopens@0.3",
    "wasi:filesystem/types@0.3",
    "wasi:http/client@0.3",
    "wasi:http/types@0.3",
    "wasi:random/insecure@0.3",
    "wasi:random/insecure-seed@0.3",
    "wasi:random/random@0.3",
    "wasi:sockets/ip-name-lookup@0.3",
    "wasi:sockets/types@0.3",
];

/// What a component needs that not every node offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Needs {
    pub wasi_0_3: bool,
}

/// Checks, without compiling, that `bytes` is a component that handles HTTP and imports only provided interfaces.
pub fn check(bytes: &[u8]) -> Result<Needs, StartError> {
    check_bytes(bytes)?;
    let [imports, exports] = interfaces(bytes).map_err(|error| StartError::Compile(error.to_string()))?;
    let is_in = |name: &str, list: &[&str]| list.iter().any(|provided| is_version_of(name, provided));
    let missing: Vec<String> = imports
        .iter()
        .filter(|name| !is_in(name, PROVIDED) && !is_in(name, PROVIDED_0_3))
        .map(|name| (*name).to_owned())
        .collect();
    if !missing.is_empty() {
        return Err(StartError::Imports(missing));
    }
    let has = |handler| exports.iter().any(|name| is_version_of(name, handler));
    if !has(HANDLER) && !has(HANDLER_0_3) {
        let is_command = exports.iter().any(|name| name.starts_with("wasi:cli/run@"));
        let hint = if is_command { "; it is a command-line program (wasi:cli/run)" } else { "" };
        return Err(StartError::NoHandler { hint });
    }
    Ok(Needs { wasi_0_3: has(HANDLER_0_3) || imports.iter().any(|name| is_in(name, PROVIDED_0_3)) })
}

/// The outermost component's imports and exports.
fn interfaces(bytes: &[u8]) -> wasmparser::Result<[Vec<&str>; 2]> {
    let (mut imports, mut exports, mut depth) = (Vec::new(), Vec::new(), 0_u32);
    for payload in Parser::new(0).parse_all(bytes) {
        match payload? {
            Payload::ModuleSection { .. } | Payload::ComponentSection { .. } => depth += 1,
            Payload::End(_) => depth = depth.saturating_sub(1),
            Payload::ComponentImportSection(section) if depth == 0 => {
                for import in section {
                    let import = import?;
                    if !matches!(import.ty, ComponentTypeRef::Type(_)) {
                        imports.push(import.name.name);
                    }
                }
            }
            Payload::ComponentExportSection(section) if depth == 0 => {
                for export in section {
                    exports.push(export?.name.name);
                }
            }
            _ => {}
        }
    }
    Ok([imports, exports])
}

/// Whether these bytes are a component at all.
pub fn check_bytes(bytes: &[u8]) -> Result<(), StartError> {
    let not = |what: &str| Err(StartError::NotAComponent(what.to_owned()));
    match bytes {
        [0, b'a', b's', b'm', 0x0d, 0, 1, 0, ..] => Ok(()),
        [0, b'a', b's', b'm', 1, 0, 0, 0, ..] => not(
            "it is a core module, not a component: build it for wasm32-wasip2, or wrap it with `wasm-tools component new`",
        ),
        [0, b'a', b's', b'm', ..] => not("it is a WASM binary of a version that this node does not know"),
        [0x7f, b'E', b'L', b'F', ..] => not("it is a native program, not a WASM component"),
        [] => not("it is empty, not a WASM component"),
        _ => not("it is not a WASM component: it does not begin with \\0asm"),
    }
}

/// `name` is the interface `wanted`, or a patch release of it. A pre-release matches only itself.
fn is_version_of(name: &str, wanted: &str) -> bool {
    name.strip_prefix(wanted)
        .is_some_and(|rest| rest.is_empty() || rest.strip_prefix('.').is_some_and(|patch| patch.parse::<u32>().is_ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_component_is_named() {
        let why = |bytes: &[u8]| check_bytes(bytes).unwrap_err().to_string();
        assert!(why(b"\0asm\x01\0\0\0").contains("is a core module, not a component:"));
        assert!(why(b"\x7fELF").contains("native program"));
        assert!(why(b"").contains("empty"));
        assert!(why(b"<html>").contains("not a WASM component"));
        assert_eq!(check_bytes(b"\0asm\x0d\0\x01\0"), Ok(()));
    }

    #[test]
    fn patches_and_drafts_of_a_version_are_that_version() {
        assert!(is_version_of("wasi:http/types@0.2.12", "wasi:http/types@0.2"));
        assert!(is_version_of("wasi:keyvalue/store@0.2.0-draft2", "wasi:keyvalue/store@0.2.0-draft2"));
        assert!(!is_version_of("wasi:http/types@0.2.0-rc-2023-10-18", "wasi:http/types@0.2"));
        assert!(!is_version_of("wasi:http/types@0.20.0", "wasi:http/types@0.2"));
        assert!(!is_version_of("wasi:http/types@0.3.0", "wasi:http/types@0.2"));
    }
}
