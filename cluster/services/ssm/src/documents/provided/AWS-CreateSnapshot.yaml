schemaVersion: "0.3"
description: Creates a snapshot of a volume, and waits until it is complete.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  VolumeId:
    type: String
    description: The id of the volume.
  Description:
    type: String
    description: The description of the snapshot.
    default: ""
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: createSnapshot
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: CreateSnapshot
      VolumeId: "{{ VolumeId }}"
      Description: "{{ Description }}"
    outputs:
      - {Name: Payload, Selector: $.SnapshotId, Type: String}
  - name: verifySnapshot
    action: aws:waitForAwsResourceProperty
    inputs:
      Service: ec2
      Api: DescribeSnapshots
      SnapshotIds: ["{{ createSnapshot.Payload }}"]
      PropertySelector: $.Snapshots[0].State
      DesiredValues: [completed]
outputs:
  - createSnapshot.Payload
