AWSTemplateFormatVersion: "2010-09-09"
Description: A shop that stores orders. A load balancer, two servers and a Multi-AZ database, in two zones

Parameters:
  Image:
    Type: AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>
    Default: /aws/service/debian/release/12/latest/amd64

Resources:
  Vpc:
    Type: AWS::EC2::VPC
    Properties: {CidrBlock: 10.0.0.0/16}
  SubnetA:
    Type: AWS::EC2::Subnet
    Properties: {VpcId: !Ref Vpc, CidrBlock: 10.0.1.0/24, AvailabilityZone: !Select [0, !GetAZs ""]}
  SubnetB:
    Type: AWS::EC2::Subnet
    Properties: {VpcId: !Ref Vpc, CidrBlock: 10.0.2.0/24, AvailabilityZone: !Select [1, !GetAZs ""]}
  BalancerGroup:
    Type: AWS::EC2::SecurityGroup
    Properties:
      VpcId: !Ref Vpc
      GroupDescription: The load balancer
      SecurityGroupIngress: [{IpProtocol: tcp, FromPort: 8080, ToPort: 8080, CidrIp: 0.0.0.0/0}]
  ServerGroup:
    Type: AWS::EC2::SecurityGroup
    Properties:
      VpcId: !Ref Vpc
      GroupDescription: The servers
      SecurityGroupIngress: [{IpProtocol: tcp, FromPort: 8000, ToPort: 8000, SourceSecurityGroupId: !Ref BalancerGroup}]
  DatabaseGroup:
    Type: AWS::EC2::SecurityGroup
    Properties:
      VpcId: !Ref Vpc
      GroupDescription: The database
      SecurityGroupIngress: [{IpProtocol: tcp, FromPort: 5432, ToPort: 5432, SourceSecurityGroupId: !Ref ServerGroup}]

  DatabaseSubnets:
    Type: AWS::RDS::DBSubnetGroup
    Properties: {DBSubnetGroupDescription: Both zones, SubnetIds: [!Ref SubnetA, !Ref SubnetB]}
  Database:
    Type: AWS::RDS::DBInstance
    Properties:
      Engine: postgres
      DBInstanceClass: db.t3.micro
      AllocatedStorage: "20"
      MultiAZ: true
      Port: "5432"
      DBName: shop
      MasterUsername: shop
      ManageMasterUserPassword: true
      DBSubnetGroupName: !Ref DatabaseSubnets
      VPCSecurityGroups: [!Ref DatabaseGroup]

  Balancer:
    Type: AWS::ElasticLoadBalancingV2::LoadBalancer
    Properties: {Scheme: internal, Subnets: [!Ref SubnetA, !Ref SubnetB], SecurityGroups: [!Ref BalancerGroup]}
  Targets:
    Type: AWS::ElasticLoadBalancingV2::TargetGroup
    Properties:
      VpcId: !Ref Vpc
      Protocol: HTTP
      Port: 8000
      HealthCheckIntervalSeconds: 5
      HealthCheckTimeoutSeconds: 2
      HealthyThresholdCount: 2
  Listener:
    Type: AWS::ElasticLoadBalancingV2::Listener
    Properties:
      LoadBalancerArn: !Ref Balancer
      Protocol: HTTP
      Port: 8080
      DefaultActions: [{Type: forward, TargetGroupArn: !Ref Targets}]

  ServerRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: ec2.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: password
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: "secretsmanager:GetSecretValue", Resource: !GetAtt Database.MasterUserSecret.SecretArn}
  ServerProfile:
    Type: AWS::IAM::InstanceProfile
    Properties: {Roles: [!Ref ServerRole]}
  Servers:
    Type: AWS::AutoScaling::AutoScalingGroup
    CreationPolicy:
      ResourceSignal: {Count: 2, Timeout: PT10M}
    Properties:
      LaunchTemplate: {LaunchTemplateId: !Ref Server, Version: !GetAtt Server.LatestVersionNumber}
      MinSize: 2
      MaxSize: 2
      HealthCheckGracePeriod: 300
      VPCZoneIdentifier: [!Ref SubnetA, !Ref SubnetB]
      TargetGroupARNs: [!Ref Targets]
  Server:
    Type: AWS::EC2::LaunchTemplate
    Properties:
      LaunchTemplateData:
        ImageId: !Ref Image
        InstanceType: t3.micro
        IamInstanceProfile: {Arn: !GetAtt ServerProfile.Arn}
        SecurityGroupIds: [!Ref ServerGroup]
        UserData:
          Fn::Base64: !Sub |
            #!/bin/bash -e
            trap 'cfn-signal -e $? --stack ${AWS::StackName} --resource Servers' EXIT
            pip install --quiet --no-compile botocore psycopg2-binary
            token=$(curl -fsS -X PUT -H 'X-aws-ec2-metadata-token-ttl-seconds: 60' http://169.254.169.254/latest/api/token)
            instance=$(curl -fsS -H "X-aws-ec2-metadata-token: $token" http://169.254.169.254/latest/meta-data/instance-id)

            cat >/srv/shop.py <<'END'
            """PUT /orders/ID stores an order, and GET /orders/ID finds it."""
            import json, os
            from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
            import botocore.session, psycopg2

            secrets = botocore.session.get_session().create_client("secretsmanager")
            login = json.loads(secrets.get_secret_value(SecretId="${Database.MasterUserSecret.SecretArn}")["SecretString"])
            idle_connections = []

            def execute(statement, *values):
                try:
                    connection = idle_connections.pop()
                except IndexError:
                    connection = psycopg2.connect(host="${Database.Endpoint.Address}", dbname="shop", connect_timeout=5,
                                                  user=login["username"], password=login["password"])
                # A connection that fails isn't put back. Otherwise the shop would never recover from a failover.
                with connection, connection.cursor() as cursor:
                    cursor.execute(statement, values)
                    rows = cursor.rowcount
                idle_connections.append(connection)
                return rows

            class Shop(BaseHTTPRequestHandler):
                def do_PUT(self):
                    self.respond(lambda: execute("INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING", self.path) >= 0)

                def do_GET(self):
                    self.respond(lambda: self.path == "/" or execute("SELECT FROM orders WHERE path = %s", self.path))

                def respond(self, exists):
                    try:
                        status, body = 200 if exists() else 404, os.environ["INSTANCE"]
                    except psycopg2.Error as error:
                        status, body = 503, str(error)
                    self.send_response(status)
                    self.send_header("Content-Length", len(body.encode()))
                    self.end_headers()
                    self.wfile.write(body.encode())

            execute("SELECT pg_advisory_xact_lock(1); CREATE TABLE IF NOT EXISTS orders (path text PRIMARY KEY)")
            ThreadingHTTPServer(("", 8000), Shop).serve_forever()
            END

            cat >/etc/systemd/system/shop.service <<END
            [Service]
            ExecStart=/usr/bin/python3 /srv/shop.py
            Environment=INSTANCE=$instance
            Restart=always
            RestartSec=1
            [Install]
            WantedBy=multi-user.target
            END
            systemctl enable --now shop
            # The installation must outlast a loss of power.
            sync --file-system /
            curl -fs --retry 120 --retry-delay 1 --retry-connrefused http://127.0.0.1:8000/

Outputs:
  Url: {Value: !Sub "http://${Balancer.DNSName}:8080"}
  Database: {Value: !Ref Database}
