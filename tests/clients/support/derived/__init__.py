"""Support for test_derived_permissions.py. `services` has the fixtures of each service, `exemptions` what isn't tested."""
