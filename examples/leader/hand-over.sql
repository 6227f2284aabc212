SELECT lease_hand_over('leader', 'node-a');   -- true: the first waiting node leads. false: no node can take over, so go on or release the lease
