//! Keeps secrets out of errors, which are stored unencrypted.

use serde::{Deserialize, Serialize};

/// Replacing a shorter secret would garble the text, and thereby reveal it.
const SECRET_BYTES_MIN: usize = 4;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Redactor(Vec<String>);

impl Redactor {
    pub(crate) fn new(secrets: &[String]) -> Self {
        let lines = secrets.iter().flat_map(|it| it.lines()).filter(|it| it.len() >= SECRET_BYTES_MIN);
        let forms = |line: &str| {
            let quoted = format!("{line:?}");
            [quoted[1..quoted.len() - 1].to_owned(), line.to_owned()]
        };
        let mut all: Vec<_> = lines.flat_map(forms).collect();
        // One secret may contain another.
        all.sort_by_key(|it| std::cmp::Reverse(it.len()));
        Self(all)
    }

    pub(crate) fn apply(&self, text: &str) -> String {
        self.0.iter().fold(text.into(), |text, secret| text.replace(secret, "***"))
    }
}
