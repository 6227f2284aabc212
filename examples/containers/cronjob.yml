# Apply this file in each cluster. One pod does the report, and another one takes over if it fails.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: nightly-report
spec:
  schedule: "0 3 * * *"
  timeZone: Europe/Berlin
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: report
              image: nightly-report # your image, built FROM leasectl
              command: [leasectl, run, nightly-report, --once-per, 1d, --zone, Europe/Berlin, --start, "03:00", --attempts, "3", --retry-after, 5min, --wait, 2h, --timeout, 1h, --verbose, --]
              args: [/usr/local/bin/nightly-report]
              securityContext: # for the Pod Security level "restricted"
                runAsNonRoot: true # the image's USER must be a number
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
                seccompProfile: {type: RuntimeDefault}
              envFrom:
                - secretRef: {name: jobs-database} # PGHOST, PGDATABASE, PGUSER, PGPASSWORD
