option_settings:
  aws:autoscaling:asg: {MinSize: 2, MaxSize: 3}
  aws:autoscaling:updatepolicy:rollingupdate: {RollingUpdateEnabled: true, PauseTime: PT1M30S}
  aws:elbv2:listener:8080: {Rules: "admin,default"}
  aws:elbv2:listenerrule:admin: {PathPatterns: /admin/*, Process: admin}
  aws:elasticbeanstalk:environment:process:admin: {Port: 8081, MatcherHTTPCode: 200-299}
