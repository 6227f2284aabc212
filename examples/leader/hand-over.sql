SELECT lease_hand_over('leader', 'node-a');   -- false: nobody can take over, so resume leading or release the lease
