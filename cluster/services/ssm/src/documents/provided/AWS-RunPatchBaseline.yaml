schemaVersion: "2.2"
description: Scans for the patches that the node's baseline approves, or installs them.
parameters:
  Operation:
    type: String
    description: Scan only reports missing patches. Install also installs them.
    default: Scan
    allowedValues: [Scan, Install]
  RebootOption:
    type: String
    description: Whether the node reboots after patches were installed.
    default: RebootIfNeeded
    allowedValues: [RebootIfNeeded, NoReboot]
  SnapshotId:
    type: String
    description: A UUID that is reported with the patch state.
    default: ""
    allowedPattern: "[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}"
  AssociationId:
    type: String
    description: Has no effect.
    default: ""
  InstallOverrideList:
    type: String
    description: Not supported. It must be empty.
    default: ""
  BaselineOverride:
    type: String
    description: Not supported. It must be empty.
    default: ""
  StepTimeoutSeconds:
    type: String
    description: The seconds after which the operation is stopped.
    default: "7200"
    allowedPattern: "[1-9][0-9]{0,4}"
mainSteps:
  - name: PatchLinux
    action: breakwater:runPatchBaseline
    inputs:
      Operation: "{{ Operation }}"
      RebootOption: "{{ RebootOption }}"
      SnapshotId: "{{ SnapshotId }}"
      InstallOverrideList: "{{ InstallOverrideList }}"
      BaselineOverride: "{{ BaselineOverride }}"
      timeoutSeconds: "{{ StepTimeoutSeconds }}"
