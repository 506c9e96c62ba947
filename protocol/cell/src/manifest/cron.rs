//! `[[cron]]`.

use std::time::Duration;

use bocage_base::codec;
use bocage_scheduling::placement::{JOB_BYTES_MAX, JOBS_MAX, Job};
use croner::{Cron, CronError, parser::CronParser};
use serde::Deserialize;
use toml::Spanned;

use super::{
    Check, CommandLine, ManifestError,
    document::{Document, Period},
};

const TIMEOUT: Duration = Duration::from_mins(15);

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Section {
    name: Option<String>,
    schedule: Spanned<String>,
    timezone: Option<String>,
    path: Option<String>,
    method: Option<String>,
    command: Option<CommandLine>,
    service: Option<String>,
    timeout: Option<Period>,
}

/// Parses [`Job::schedule`]: five fields, six with seconds first, or a name such as `@daily`.
pub fn schedule(text: &str) -> Result<Cron, CronError> {
    CronParser::builder().sloppy_ranges(true).build().parse(text)
}

impl Check<'_> {
    pub(super) fn cron(&self, document: &Document) -> Result<Vec<Job>, ManifestError> {
        let mut jobs: Vec<Job> = Vec::new();
        for written in document.cron.iter().flatten() {
            let job = self.job(written.get_ref(), jobs.len() + 1)?;
            let fits = jobs.len() < JOBS_MAX && codec::encode(&job).len() <= JOB_BYTES_MAX;
            let message = || format!("an app may have {JOBS_MAX} jobs of {JOB_BYTES_MAX} bytes each");
            self.ensure(fits, written.span(), message, "move the work into a script")?;
            let message = || format!("two jobs are named {:?}", job.name);
            self.ensure(jobs.iter().all(|it| it.name != job.name), written.span(), message, "rename one")?;
            if let Some((message, help)) = problem(&job, document) {
                return Err(self.wrong(written.span(), message, help));
            }
            jobs.push(job);
        }
        Ok(jobs)
    }

    fn job(&self, section: &Section, number: usize) -> Result<Job, ManifestError> {
        if let Err(error) = schedule(section.schedule.get_ref()) {
            let help = "use \"MINUTE HOUR DAY MONTH WEEKDAY\", such as \"30 3 * * *\", or \"@hourly\"";
            return Err(self.wrong(section.schedule.span(), format!("invalid schedule: {error}"), help));
        }
        Ok(Job {
            name: section.name.clone().unwrap_or_else(|| format!("job-{number}")),
            schedule: section.schedule.get_ref().trim().to_owned(),
            timezone: section.timezone.clone(),
            timeout: section.timeout.as_ref().map_or(Ok(TIMEOUT), |it| self.duration(it, Duration::from_secs(1)))?,
            path: section.path.clone(),
            method: section.method.as_deref().map(str::to_ascii_uppercase),
            command: match section.command.clone() {
                Some(CommandLine::Words(words)) => words,
                // As in a crontab.
                Some(CommandLine::Text(text)) if !text.trim().is_empty() => vec!["/bin/sh".into(), "-c".into(), text],
                _ => Vec::new(),
            },
            service: section.service.clone(),
        })
    }
}

/// What is wrong, and the fix.
fn problem(job: &Job, document: &Document) -> Option<(&'static str, &'static str)> {
    let is_path =
        |path: &str| path.starts_with('/') && path.bytes().all(|it| it.is_ascii_graphic() && !b"\"#<>`".contains(&it));
    Some(match (job.path.as_deref(), job.method.as_deref()) {
        _ if document.site.is_some() => ("a static site has no code to schedule", "remove [[cron]]"),
        _ if !(1..=63).contains(&job.name.trim().len()) || job.name.contains(char::is_control) => {
            ("invalid job name", "use 1 to 63 printable characters")
        }
        (path, _) if path.is_some() != job.command.is_empty() => {
            ("a job needs exactly one of path and command", "for example, path = \"/tasks/cleanup\"")
        }
        (None, _) if document.container.is_none() => ("only containers can run a command", "use path"),
        (None, Some(_)) => ("method applies only to a path", "remove it"),
        (Some(_), _) if job.service.is_some() => ("a path always goes to the public service", "remove service"),
        (Some(path), _) if !is_path(path) => ("invalid path", "start it with /, and percent-encode special characters"),
        (_, None | Some("GET" | "POST" | "PUT" | "PATCH" | "DELETE")) => return None,
        _ => ("invalid method", "use GET, POST, PUT, PATCH or DELETE"),
    })
}
