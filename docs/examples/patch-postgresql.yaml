schemaVersion: '0.3'
description: >-
  Updates PostgreSQL on one instance. If the updated server doesn't return the same number of rows, it notifies a topic and
  restores the root volume and the data volume from snapshots. The server is stopped from before the snapshots until the
  update is installed. Keep clients away until the runbook ends: a rollback discards what they wrote.
assumeRole: '{{ AutomationAssumeRole }}'
parameters:
  InstanceId:
    type: String
  DataDevice:
    type: String
    description: The device of the volume that holds /var/lib/postgresql.
    default: /dev/sdf
  Table:
    type: String
    description: A table of the database postgres, whose rows are counted before and after.
    allowedPattern: '^[a-z_][a-z0-9_]*$'
  TopicArn:
    type: String
  AutomationAssumeRole:
    type: String
    default: ''
mainSteps:
  - name: FindDataVolume
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: DescribeVolumes
      Filters:
        - {Name: attachment.instance-id, Values: ['{{ InstanceId }}']}
        - {Name: attachment.device, Values: ['{{ DataDevice }}']}
    outputs:
      - {Name: VolumeId, Selector: '$.Volumes[0].VolumeId', Type: String}
      - {Name: Zone, Selector: '$.Volumes[0].AvailabilityZone', Type: String}
  - name: FindRootVolume
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: DescribeVolumes
      Filters:
        - {Name: attachment.instance-id, Values: ['{{ InstanceId }}']}
        - {Name: attachment.device, Values: [/dev/xvda]}
    outputs:
      - {Name: VolumeId, Selector: '$.Volumes[0].VolumeId', Type: String}
  - name: StopServer
    action: aws:runCommand
    inputs:
      DocumentName: AWS-RunShellScript
      InstanceIds: ['{{ InstanceId }}']
      Parameters:
        commands:
          - set -e
          - sudo -iu postgres psql -Atc 'SELECT count(*) FROM {{ Table }}' >/root/rows-before-update
          - systemctl stop postgresql
  - name: SnapshotData
    action: aws:createSnapshot
    onFailure: step:StartOldServer
    inputs:
      VolumeId: '{{ FindDataVolume.VolumeId }}'
      Description: Data before the update of PostgreSQL
  - name: SnapshotRoot
    action: aws:createSnapshot
    onFailure: step:StartOldServer
    inputs:
      VolumeId: '{{ FindRootVolume.VolumeId }}'
      Description: System before the update of PostgreSQL
  - name: Update
    action: aws:runCommand
    onFailure: step:Notify
    inputs:
      DocumentName: AWS-RunShellScript
      InstanceIds: ['{{ InstanceId }}']
      Parameters:
        commands:
          - yum update -y --refresh postgresql
  # The package manager and systemctl succeed even if the server can't start. Only a query shows that it works.
  - name: Verify
    action: aws:runCommand
    onFailure: step:Notify
    inputs:
      DocumentName: AWS-RunShellScript
      InstanceIds: ['{{ InstanceId }}']
      Parameters:
        commands:
          - systemctl start postgresql
          - for attempt in $(seq 10); do pg_isready -q && break; sleep 1; done
          - sudo -iu postgres psql -Atc 'SELECT count(*) FROM {{ Table }}' | cmp - /root/rows-before-update
  - name: Scan
    action: aws:runCommand
    isEnd: true
    inputs:
      DocumentName: AWS-RunPatchBaseline
      InstanceIds: ['{{ InstanceId }}']
      Parameters:
        Operation: Scan

  # The rollback.
  - name: Notify
    action: aws:executeAwsApi
    onFailure: Continue
    inputs:
      Service: sns
      Api: Publish
      TopicArn: '{{ TopicArn }}'
      Message: The update of PostgreSQL failed on {{ InstanceId }}. Execution {{ automation:EXECUTION_ID }} restores the snapshots.
  - name: CreateDataVolume
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: CreateVolume
      SnapshotId: '{{ SnapshotData.SnapshotId }}'
      AvailabilityZone: '{{ FindDataVolume.Zone }}'
    outputs:
      - {Name: VolumeId, Selector: $.VolumeId, Type: String}
  - name: StopInstance
    action: aws:changeInstanceState
    inputs:
      InstanceIds: ['{{ InstanceId }}']
      DesiredState: stopped
  # The volumes that are replaced are kept, so that you can examine them.
  - name: DetachDataVolume
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: DetachVolume
      VolumeId: '{{ FindDataVolume.VolumeId }}'
  - name: WaitForDataVolumes
    action: aws:waitForAwsResourceProperty
    inputs:
      Service: ec2
      Api: DescribeVolumes
      VolumeIds: ['{{ FindDataVolume.VolumeId }}', '{{ CreateDataVolume.VolumeId }}']
      Filters:
        - {Name: status, Values: [available]}
      PropertySelector: $.Volumes[1].State
      DesiredValues: [available]
  - name: CreateRootVolume
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: CreateVolume
      SnapshotId: '{{ SnapshotRoot.SnapshotId }}'
      AvailabilityZone: '{{ FindDataVolume.Zone }}'
    outputs:
      - {Name: VolumeId, Selector: $.VolumeId, Type: String}
  - name: DetachRootVolume
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: DetachVolume
      VolumeId: '{{ FindRootVolume.VolumeId }}'
  - name: WaitForRootVolumes
    action: aws:waitForAwsResourceProperty
    inputs:
      Service: ec2
      Api: DescribeVolumes
      VolumeIds: ['{{ FindRootVolume.VolumeId }}', '{{ CreateRootVolume.VolumeId }}']
      Filters:
        - {Name: status, Values: [available]}
      PropertySelector: $.Volumes[1].State
      DesiredValues: [available]
  - name: AttachRootVolume
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: AttachVolume
      VolumeId: '{{ CreateRootVolume.VolumeId }}'
      InstanceId: '{{ InstanceId }}'
      Device: /dev/xvda
  - name: AttachDataVolume
    action: aws:executeAwsApi
    inputs:
      Service: ec2
      Api: AttachVolume
      VolumeId: '{{ CreateDataVolume.VolumeId }}'
      InstanceId: '{{ InstanceId }}'
      Device: '{{ DataDevice }}'
  - name: StartInstance
    action: aws:changeInstanceState
    inputs:
      InstanceIds: ['{{ InstanceId }}']
      DesiredState: running
  - name: StartOldServer
    action: aws:runCommand
    inputs:
      DocumentName: AWS-RunShellScript
      InstanceIds: ['{{ InstanceId }}']
      Parameters:
        commands:
          - systemctl start postgresql
          - for attempt in $(seq 10); do pg_isready -q && break; sleep 1; done
          - sudo -iu postgres psql -Atc 'SELECT count(*) FROM {{ Table }}' | cmp - /root/rows-before-update
