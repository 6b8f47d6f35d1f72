AWSTemplateFormatVersion: "2010-09-09"
Description: A service that stores orders, for `breakwater rehearse`. A load balancer, two servers and a Multi-AZ database

Parameters:
  Client:
    Description: A fragile client sets no TCP timeouts, and gives the database 15 s. A robust one sets them, and retries for 150 s
    Type: String
    AllowedValues: [fragile, robust]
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
  Firewall:
    Type: AWS::EC2::SecurityGroup
    Properties:
      VpcId: !Ref Vpc
      GroupDescription: The load balancer, the servers and the database
      SecurityGroupIngress:
        - {IpProtocol: tcp, FromPort: 8080, ToPort: 8080, CidrIp: 0.0.0.0/0}
        - {IpProtocol: tcp, FromPort: 8000, ToPort: 8000, CidrIp: 10.0.0.0/16}
        - {IpProtocol: tcp, FromPort: 5432, ToPort: 5432, CidrIp: 10.0.0.0/16}

  DatabaseSubnets:
    Type: AWS::RDS::DBSubnetGroup
    Properties: {DBSubnetGroupDescription: Both zones, SubnetIds: [!Ref SubnetA, !Ref SubnetB]}
  Database:
    Type: AWS::RDS::DBInstance
    Properties:
      # The seed draws the same outages only for the same name.
      DBInstanceIdentifier: !Ref AWS::StackName
      Engine: postgres
      DBInstanceClass: db.t3.micro
      AllocatedStorage: "20"
      MultiAZ: true
      Port: "5432"
      DBName: orders
      MasterUsername: orders
      ManageMasterUserPassword: true
      DBSubnetGroupName: !Ref DatabaseSubnets
      VPCSecurityGroups: [!Ref Firewall]

  Balancer:
    Type: AWS::ElasticLoadBalancingV2::LoadBalancer
    Properties: {Scheme: internal, Subnets: [!Ref SubnetA, !Ref SubnetB], SecurityGroups: [!Ref Firewall]}
  Targets:
    Type: AWS::ElasticLoadBalancingV2::TargetGroup
    Properties:
      VpcId: !Ref Vpc
      Protocol: HTTP
      Port: 8000
      HealthCheckIntervalSeconds: 5
      HealthCheckTimeoutSeconds: 4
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
        SecurityGroupIds: [!Ref Firewall]
        UserData:
          Fn::Base64: !Sub |
            #!/bin/bash -e
            trap 'cfn-signal -e $? --stack ${AWS::StackName} --resource Servers' EXIT
            pip install --quiet --no-compile botocore psycopg2-binary

            cat >/srv/orders.py <<'END'
            """PUT /orders/ID stores an order."""
            import functools, json, threading, time
            from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
            import botocore.session, psycopg2

            if "${Client}" == "robust":
                RETRY_S = 150
                TIMEOUTS = dict(connect_timeout=5, tcp_user_timeout=10000,
                                keepalives_idle=5, keepalives_interval=2, keepalives_count=3)
            else:
                RETRY_S = 15
                TIMEOUTS = {}

            secrets = botocore.session.get_session().create_client("secretsmanager")
            pool_slots = threading.Semaphore(10)
            idle_connections = []

            @functools.cache
            def password():
                secret = secrets.get_secret_value(SecretId="${Database.MasterUserSecret.SecretArn}")
                return json.loads(secret["SecretString"])["password"]

            def execute_once(statement, values):
                try:
                    connection = idle_connections.pop()
                except IndexError:
                    connection = psycopg2.connect(host="${Database.Endpoint.Address}", user="orders", password=password(), **TIMEOUTS)
                with connection, connection.cursor() as cursor:
                    cursor.execute(statement, values)
                # A connection that has failed isn't put back.
                idle_connections.append(connection)

            def execute(statement, *values):
                deadline = time.monotonic() + RETRY_S
                while (rest := deadline - time.monotonic()) > 0 and pool_slots.acquire(timeout=rest):
                    try:
                        return execute_once(statement, values)
                    except psycopg2.Error as error:
                        if "password authentication failed" in str(error):
                            password.cache_clear()
                        time.sleep(1)
                    finally:
                        pool_slots.release()
                raise TimeoutError(f"no database for {RETRY_S} s")

            class Orders(BaseHTTPRequestHandler):
                def do_GET(self):
                    self.respond(200, "healthy")

                def do_PUT(self):
                    try:
                        execute("INSERT INTO orders VALUES (%s) ON CONFLICT DO NOTHING", self.path)
                    except TimeoutError as error:
                        return self.respond(503, str(error))
                    self.respond(200, "stored")

                def respond(self, status, body):
                    self.send_response(status)
                    self.send_header("Content-Length", len(body))
                    self.end_headers()
                    self.wfile.write(body.encode())

            execute("SELECT pg_advisory_xact_lock(1); CREATE TABLE IF NOT EXISTS orders (path text PRIMARY KEY)")
            ThreadingHTTPServer.request_queue_size = 128
            ThreadingHTTPServer(("", 8000), Orders).serve_forever()
            END

            cat >/etc/systemd/system/orders.service <<END
            [Service]
            ExecStart=/usr/bin/python3 /srv/orders.py
            Restart=always
            RestartSec=1
            [Install]
            WantedBy=multi-user.target
            END
            systemctl enable --now orders
            # The installation must outlast a loss of power.
            sync --file-system /
            curl -fs --retry 120 --retry-delay 1 --retry-connrefused http://127.0.0.1:8000/

Outputs:
  Url: {Value: !Sub "http://${Balancer.DNSName}:8080"}
