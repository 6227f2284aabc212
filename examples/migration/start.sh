# On every node, before it serves
leasectl run migrations --ttl 30s --wait 10min -- ./migrate
