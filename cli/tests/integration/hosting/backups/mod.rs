//! Backups to Garage.

mod database;
mod kinds;
mod faults;
mod whole;
mod scale;

use std::{
    io::{BufRead as _, BufReader},
    process::{Child, Stdio},
};

use crate::common::{Said, hedge::Demo};

/// Serves the bucket `vault` until it is dropped.
struct Garage(Child);

impl Drop for Garage {
    fn drop(&mut self) {
        // It closes stdin first.
        let _ = self.0.wait();
    }
}

impl Demo {
    fn garage(&self) -> Garage {
        let mut command = self.shell("exec $ROOT/node/backup/tests/garage garage");
        let mut server = Garage(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap());
        let mut lines = BufReader::new(server.0.stdout.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().is_empty()), "Garage starts");
        server
    }

    fn vault(&self, script: &str) -> String {
        self.sh(&with_vault(script))
    }

    fn try_vault(&self, script: &str) -> Said {
        self.tries(&with_vault(script))
    }

    /// Deploys `files`, which serves its volume.
    fn deploy_files(&self, busybox: &str, size: &str, more: &str) {
        let volume = format!("volumes.data = {{ path = '/www', size = '{size}', snapshots = 0 }}");
        self.has("bocage.toml", format!("app = 'files'\ncontainer.image = '{busybox}'\n{volume}\n{more}"));
        self.sh("bocage deploy");
    }
}

/// With Garage's variables, and with it as rclone's remote `s3:`.
fn with_vault(script: &str) -> String {
    format!(
        "unset ${{!AWS_*}}; export $(<garage/variables) no_proxy='*'
        export RCLONE_CONFIG=/dev/null RCLONE_CONFIG_S3_{{TYPE=s3,PROVIDER=Other,REGION=garage,NO_CHECK_BUCKET=true}}
        export RCLONE_CONFIG_S3_{{ENDPOINT=$AWS_ENDPOINT_URL,ACCESS_KEY_ID=$AWS_ACCESS_KEY_ID}}
        export RCLONE_CONFIG_S3_SECRET_ACCESS_KEY=$AWS_SECRET_ACCESS_KEY
        {script}"
    )
}
