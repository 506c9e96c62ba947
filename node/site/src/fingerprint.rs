//! Recognises names that change with their file's content. A doubtful name does not count, because a file that is
//! wrongly marked immutable cannot be updated for a year.

use crate::media::{extension, file_name};

/// Build tools put only files with versioned names here.
const DIRECTORIES: [&str; 3] = ["_app/immutable/", "_astro/", "_next/static/"];

/// How much a name looks like Vite's.
#[derive(PartialEq)]
enum Hashed {
    No,
    Probably,
    Clearly,
}

/// `neighbours` are files in the same directory.
pub(crate) fn is_fingerprinted<'a>(path: &str, mut neighbours: impl Iterator<Item = &'a str>) -> bool {
    match extension(path).as_deref() {
        Some("html" | "htm") => false,
        Some("css" | "js" | "mjs" | "wasm" | "woff2") if file_name(path).split(['.', '-']).skip(1).any(is_hex) => true,
        _ if DIRECTORIES.iter().any(|it| path.starts_with(it)) => true,
        // Photos and fonts often have cryptic names. A script with one, among Vite's output, is Vite's too.
        Some("css" | "js") if hashed(path) == Hashed::Probably => neighbours.any(|it| hashed(it) == Hashed::Clearly),
        _ => hashed(path) == Hashed::Clearly,
    }
}

fn is_hex(part: &str) -> bool {
    part.len() >= 8
        && part.bytes().all(|byte| byte.is_ascii_hexdigit())
        // Neither a word, nor a date with a letter after it.
        && part.as_bytes().windows(2).any(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_digit())
}

/// Vite writes `assets/NAME-HASH.EXT`, with eight characters of URL-safe Base64.
fn vite_hash(path: &str) -> Option<&[u8]> {
    let (directory, name) = path.rsplit_once('/')?;
    let (stem, hash) = name.rsplit_once('.')?.0.as_bytes().split_last_chunk::<8>()?;
    let is_base64 = hash.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(byte));
    (file_name(directory) == "assets" && stem.ends_with(b"-") && is_base64).then_some(hash)
}

/// Tells a hash from `SemiBold`, `DSC_0042` or `en-US-v2`.
fn hashed(path: &str) -> Hashed {
    let Some(hash) = vite_hash(path) else { return Hashed::No };
    let same_part = |a: &u8, b: &u8| {
        (a.is_ascii_alphabetic() && b.is_ascii_lowercase()) || (a.is_ascii_digit() && b.is_ascii_digit())
    };
    let parts = || hash.chunk_by(same_part);
    let readable: usize = parts().filter(|part| is_readable(part)).map(<[u8]>::len).sum();
    let separators = hash.iter().filter(|byte| !byte.is_ascii_alphanumeric()).count();
    let is_mixed = hash.iter().any(u8::is_ascii_uppercase) && hash.iter().any(u8::is_ascii_lowercase);
    let is_version = matches!(hash, [.., b'v' | b'V', b'0'..=b'9'] | [.., b'v' | b'V', b'0'..=b'9', b'0'..=b'9']);
    // The first digit of a 128-bit number in Base64 has two bits, so three in four hashes start with B, C or D.
    let is_unreadable = match hash[0] {
        b'B'..=b'D' => readable + separators < 4 && separators < 2,
        _ => readable + separators == 0 && parts().count() >= 4,
    };
    let has_word = parts().any(|part| part.len() >= 5 && is_readable(part));
    if !is_mixed || is_version || has_word || readable + separators >= 6 {
        Hashed::No
    } else if is_unreadable {
        Hashed::Clearly
    } else {
        Hashed::Probably
    }
}

/// A number, or letters that can be pronounced.
fn is_readable(part: &[u8]) -> bool {
    let is_vowel = |byte: &u8| b"aeiouy".contains(&byte.to_ascii_lowercase());
    let is_cluster = |run: &[u8]| run.len() < 3 || run.iter().any(|it| b"hlnst".contains(&it.to_ascii_lowercase()));
    part.len() >= 3 && (part[0].is_ascii_digit() || (part.iter().any(is_vowel) && part.split(is_vowel).all(is_cluster)))
}

#[cfg(test)]
mod tests {
    fn is_fingerprinted(path: &str) -> bool {
        super::is_fingerprinted(path, ["assets/a-BKIjvk7_.js"].into_iter())
    }

    #[test]
    fn a_doubtful_hash_needs_a_clear_one_beside_it() {
        assert!(is_fingerprinted("assets/a-xLORlu3H.js"));
        assert!(!super::is_fingerprinted("assets/a-xLORlu3H.js", ["assets/main.js"].into_iter()));
        assert!(!is_fingerprinted("assets/a-LTStd-Bd.woff2") && !is_fingerprinted("assets/a-Q1-2024a.pdf"));
    }

    #[test]
    fn vite_hashes_count_and_ordinary_names_do_not() {
        for name in
            ["index-BKIjvk7_.js", "index-DiwrgTda.css", "react-CHdo91hT.svg", "a-b-C-x9QzLp.js", "a-q7XkP2mZ.js"]
        {
            assert!(is_fingerprinted(&format!("assets/{name}")), "{name}");
            assert!(!is_fingerprinted(name) && !is_fingerprinted(&format!("assets/videos/{name}")), "{name}");
        }
        let ordinary = "SemiBold DemiBold BoldItal DataGrid Calendar controls DSC_0042 DSCF0042 20240101 1024x768 \
            iPhone15 en-US-v2 MyAppV10 Dec-2024 CV_final BarChart Chapter1 D3Charts Big-Logo";
        for word in ordinary.split(' ') {
            assert!(!is_fingerprinted(&format!("assets/a-{word}.js")), "{word}");
        }
        assert!(!is_fingerprinted("assets/index-BKIjvk7_.html"));
    }
}
