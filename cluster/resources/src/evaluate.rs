//! Runs an evaluator of users' input for a request or a task.

use crate::crash_guard;
use breakwater_aws::AwsError;
use breakwater_evaluation::{Budget, EvaluationError, Evaluator};
use breakwater_types::Scope;

/// Runs the work on the pool of evaluations. Dropping the future stops it.
///
/// It fails with ThrottlingException if too many of the account's evaluations are waiting, with ValidationException
/// after the evaluator's deadline, and with an internal error after a panic. In a task, a crash or a hang of the work
/// counts against the task's record.
pub async fn evaluate<T: Send + 'static>(
    evaluator: &Evaluator,
    scope: &Scope,
    work: impl FnOnce(&Budget) -> T + Send + 'static,
) -> Result<T, AwsError> {
    let record = crash_guard::current_record();
    let is_for_record = record.is_some();
    let cpu_time_max = evaluator.cpu_time_max;
    let guarded = move |budget: &Budget| crash_guard::evaluate_for(record, cpu_time_max, || work(budget));
    evaluator.run(&scope.account.to_string(), guarded).await.map_err(|error| match error {
        EvaluationError::Throttled => AwsError { message: "Rate exceeded".into(), ..AwsError::throttling() },
        EvaluationError::Deadline => AwsError::validation("The input takes too long to evaluate."),
        // The guard around the task's work counts it.
        EvaluationError::Panicked if is_for_record => std::panic::resume_unwind(Box::new(evaluator.name)),
        EvaluationError::Panicked => AwsError::internal(format!("the evaluation {} panicked", evaluator.name)),
    })
}
