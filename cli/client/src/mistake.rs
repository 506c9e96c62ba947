//! A mistake in a person's own TOML file, drawn with the line that it stands in.
use std::ops::Range;

use miette::{Diagnostic, LabeledSpan, NamedSource, SourceCode};
use serde::Serialize;

/// What is wrong, where, and what to do.
#[derive(Debug)]
pub struct Mistake {
    code: &'static str,
    pub message: String,
    pub help: Option<String>,
    at: Location,
    span: Option<Range<usize>>,
    source: NamedSource<String>,
}

/// Lines and columns count from 1.
#[derive(Debug, Serialize)]
pub struct Location {
    /// A path, or a flag such as `--name` whose value was checked as part of a generated manifest.
    pub file: String,
    pub line: usize,
    pub column: usize,
}

impl Mistake {
    /// `code` is the failure's, and `span` indexes `text`.
    pub fn new(
        code: &'static str,
        at: Location,
        text: &str,
        message: String,
        span: Option<Range<usize>>,
        help: Option<String>,
    ) -> Self {
        let source = NamedSource::new(&at.file, text.to_owned()).with_language("TOML");
        Self { code, message, help, at, span, source }
    }

    /// `None` for a flag, which has no file to open.
    pub fn location(&self) -> Option<&Location> {
        (!self.at.file.starts_with("--")).then_some(&self.at)
    }
}

impl std::fmt::Display for Mistake {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "line {}, column {}: {}", self.at.line, self.at.column, self.message)
    }
}

impl std::error::Error for Mistake {}

impl Diagnostic for Mistake {
    fn code<'a>(&'a self) -> Option<Box<dyn std::fmt::Display + 'a>> {
        Some(Box::new(self.code))
    }

    fn help<'a>(&'a self) -> Option<Box<dyn std::fmt::Display + 'a>> {
        self.help.as_ref().map(|help| Box::new(help) as Box<dyn std::fmt::Display>)
    }

    fn source_code(&self) -> Option<&dyn SourceCode> {
        Some(&self.source)
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        let span = self.span.clone()?;
        Some(Box::new(std::iter::once(LabeledSpan::underline(span))))
    }
}
