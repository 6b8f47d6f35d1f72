#!/bin/sh
set -eu
aws s3 mb s3://uploads
aws s3 cp greeting.txt s3://uploads/
