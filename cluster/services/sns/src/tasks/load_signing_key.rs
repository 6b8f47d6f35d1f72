//! Loads the region's signing key on every control node, because each serves its certificate.

use crate::prelude::*;
use crate::signing::Signer;
use breakwater_resources::{Pass, Task, TaskError};
use std::time::Duration;

pub struct LoadSigningKey(pub Arc<Context>);

impl Task for LoadSigningKey {
    const NAME: &'static str = "sns.load_signing_key";
    /// This bounds the delay between failed attempts. The key never changes, so later passes do nothing.
    const INTERVAL: Duration = Duration::from_secs(5);
    const LEADER_ONLY: bool = false;
    type State = ();

    async fn run_once(&self, pass: &Pass, _state: &mut ()) -> Result<(), TaskError> {
        if self.0.signer.get().is_none() {
            let signer = Signer::load_or_create(&self.0.meta, self.0.clock.unix_s()).await.map_err(TaskError::Other)?;
            self.0.signer.get_or_init(|| signer);
        }
        pass.run_again_in(Duration::from_secs(86_400));
        Ok(())
    }
}
