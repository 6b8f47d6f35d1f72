"""A Celery application whose broker is SQS. Run as a program, it submits the number of tasks in its argument."""

import os
import sys

from celery import Celery

app = Celery("celery_tasks", broker=f"sqs://{os.environ['SQS_ADDRESS']}")
app.conf.update(
    broker_transport_options={"is_secure": False, "visibility_timeout": 10},
    task_acks_late=True,
    worker_prefetch_multiplier=50,
)


@app.task(name="record")
def record(number: int) -> None:
    with open(os.environ["RESULTS_FILE"], "a") as results:
        results.write(f"{number}\n")


if __name__ == "__main__":
    for number in range(int(sys.argv[1])):
        record.delay(number)
