"""One module for each service, named after its boto3 client. Each has `create(account) -> Fixtures`."""
