# leader.sh, on every node
while :; do
    leasectl run leader --ttl 10s --wait forever -- ./lead
    sleep 1
done
