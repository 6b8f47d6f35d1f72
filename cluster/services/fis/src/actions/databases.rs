//! Reboots and failovers of databases.

use super::ActionRun;
use crate::prelude::*;

pub async fn reboot(run: &ActionRun<'_>) -> Result<(), AwsError> {
    for database in run.resources().await? {
        // As at AWS, a database without a standby is only rebooted.
        let fails_over = run.parameters.flag("forceFailover") && database.description["MultiAZ"] == true;
        let name = name_in(&database.arn);
        let input = json!({"DBInstanceIdentifier": name, "ForceFailover": fails_over});
        run.call_once(name, ("rds", "RebootDBInstance"), input).await?;
    }
    Ok(())
}

pub async fn have_rebooted(run: &ActionRun<'_>) -> Result<bool, AwsError> {
    let databases = run.resources().await?;
    let mut statuses = databases.iter().map(|database| database.description["DBInstanceStatus"].as_str());
    Ok(!statuses.any(|status| matches!(status, Some("rebooting" | "modifying"))))
}
