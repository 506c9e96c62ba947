//! Takes a group's operation to the cells of its parts. See `docs/design/operations.md`.

use bocage_protocol::{
    app::internal::{Conductor, Errand, ErrandResult},
    cell::Description,
    refusal::{Code, Refusal},
};

use super::{Apps, Executor};

impl Executor<Conductor> for Apps {
    async fn facts(&self, _: &Description) {}

    async fn execute(&self, _: &Description, errand: Errand) -> ErrandResult {
        match errand {
            Errand::Send(report) => self.send(&report).await.map(|_| None),
            Errand::Look(cell) => {
                let silent = || Refusal::indefinite(Code::Unreachable, "the part has no quorum");
                self.current(cell).await.map(Some).ok_or_else(silent)
            }
        }
    }
}
