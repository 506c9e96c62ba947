//! Exports the failures of the daemon's tasks.

use std::fmt;

use bocage_task::internal::Tasks;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _},
    metrics::{MetricType, counter::ConstCounter},
};

#[derive(Debug)]
pub(super) struct TaskFailures(pub(super) Tasks);

impl Collector for TaskFailures {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let help = "Panics of background tasks, each followed by a restart.";
        let mut family = encoder.encode_descriptor("bocage_task_failures", help, None, MetricType::Counter)?;
        for (task, failures) in self.0.failures() {
            ConstCounter::new(failures.count).encode(family.encode_family(&[("task", task)])?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::{encoding::text::encode, registry::Registry};

    use super::*;

    #[tokio::test]
    async fn every_task_has_a_counter() {
        let (tasks, mut registry, mut text) = (Tasks::default(), Registry::default(), String::new());
        registry.register_collector(Box::new(TaskFailures(tasks.clone())));
        tasks.spawn_once("backups", async { panic!("expected") }).await.unwrap();
        tasks.spawn_once("billing", async {}).await.unwrap();
        encode(&mut text, &registry).unwrap();
        let samples: Vec<_> = text.lines().filter_map(|line| line.strip_prefix("bocage_task_failures_total")).collect();
        assert_eq!(samples, [r#"{task="backups"} 1"#, r#"{task="billing"} 0"#]);
    }
}
