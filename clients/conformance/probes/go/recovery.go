// This file is left out when the probe is built with a release before 1.11, which has no RecoveryEnd.
package main

import "lease"

func init() { recoveryEnd = lease.RecoveryEnd }
