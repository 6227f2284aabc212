# follow.sh
exec leasectl watch leader --exec './follow "$LEASE_STATE" "$LEASE_OWNER"'
