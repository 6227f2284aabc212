SELECT lease_hand_over('leader', 'node-a');   -- false: nobody can take over, so keep leading or release the lease
