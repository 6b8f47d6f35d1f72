schemaVersion: "1.2"
description: Runs shell commands on Linux.
parameters:
  commands:
    type: StringList
    description: The lines of the script.
    minItems: 1
    displayType: textarea
  workingDirectory:
    type: String
    description: The directory in which the script runs.
    default: ""
    maxChars: 4096
  executionTimeout:
    type: String
    description: The seconds after which the script is stopped, at most 172800.
    default: "3600"
    allowedPattern: "[1-9][0-9]{0,5}"
runtimeConfig:
  aws:runShellScript:
    properties:
      - id: 0.aws:runShellScript
        runCommand: "{{ commands }}"
        workingDirectory: "{{ workingDirectory }}"
        timeoutSeconds: "{{ executionTimeout }}"
