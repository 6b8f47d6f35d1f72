"""The time from a change to its compliance notification at an HTTP subscriber.

A bucket's versioning is switched on and off. Each time runs from just before the call to the arrival of the
notification. The recorder records all resource types.
"""

import argparse
import json
import os
import pathlib
import random
import statistics
import sys
import time

import boto3

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "clients/support"))
from calls import until
from config_lab import TIMEOUT_S, Recording
from subscribers import Subscriber

CHANGE = "ComplianceChangeNotification"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=20)
    parser.add_argument("--buckets", type=int, default=10, help="how many buckets the account has")
    arguments = parser.parse_args()

    recording = Recording(boto3.Session(profile_name=os.environ["AWS_PROFILE"]).client, Subscriber())
    group = {"allSupported": True, "includeGlobalResourceTypes": True}
    recording.config.put_configuration_recorder(ConfigurationRecorder={**recording.recorder, "recordingGroup": group})
    for number in range(1, arguments.buckets):
        recording.s3.create_bucket(Bucket=f"{recording.bucket}-{number}")
    recording.put_rule("versioned", "S3_BUCKET_VERSIONING_ENABLED")
    recording.start()
    until(recording.recorder_status, "Success".__eq__, 10 * TIMEOUT_S)
    recording.wait_for(CHANGE, resourceId=recording.bucket)

    times = []
    for number in range(arguments.rounds):
        # Changes come at any phase of the recorder's timers.
        time.sleep(random.uniform(0.5, 1.5))
        status, started = "Suspended" if number % 2 else "Enabled", time.monotonic()
        recording.s3.put_bucket_versioning(Bucket=recording.bucket, VersioningConfiguration={"Status": status})
        recording.wait_for(CHANGE, number + 2, resourceId=recording.bucket)
        times.append(round(time.monotonic() - started, 3))

    median, maximum = round(statistics.median(times), 3), max(times)
    result = {"buckets": arguments.buckets, "median_s": median, "max_s": maximum, "times_s": times}
    arguments.out.write_text(json.dumps(result, indent=1) + "\n")
    print(f"from a change to its compliance notification: median {median} s, maximum {maximum} s of {len(times)} changes")


if __name__ == "__main__":
    main()
