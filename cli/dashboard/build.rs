//! Lists the files under `assets/`, for `src/assets.rs` to embed.

use std::{env, fs, io, path::Path};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=assets");
    let mut names = Vec::new();
    list("", &mut names)?;
    names.sort();
    let out = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&out).join("assets.rs"), format!("embed!{names:?}"))
}

fn list(prefix: &str, names: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(Path::new("assets").join(prefix))? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            list(&format!("{name}/"), names)?;
        } else {
            names.push(name);
        }
    }
    Ok(())
}
