// Creates the components that acquire, renew and release leases as one database user.
// Invariant: a call stays with the components that it started with, because only the role that acquired a lease can
// renew and release it.
'use strict';
const { Acquisition } = require('./acquisition.js');
const { Batches } = require('./batches.js');
const { now } = require('./clock.js');
const { Connections } = require('./connections.js');
const { Records } = require('./records.js');
const { Releases } = require('./releases.js');
const { Renewer } = require('./renewer.js');
const { Waits } = require('./waits.js');

/** @import { Tenure } from './tenure.js' */

class Components {
  /**
   * @param {import('./source.js').Source} source
   * @param {import('../index.js').LeasesOptions} options
   * @param {import('./events.js').Events} events
   */
  constructor(source, { connections = 4, waits }, events) {
    this.connections = new Connections(source, connections, events);
    const batches = new Batches(this.connections);
    this.renewer = new Renewer(this.connections, events);
    this.releases = new Releases(this.connections, batches, this.renewer);
    this.acquisition = new Acquisition(this.connections, batches, new Waits(this.connections, waits), this.releases);
    this.records = new Records(this.connections);
  }

  /**
   * Starts to renew a lease that was granted, or throws if the caller has aborted. Returns `isGranted`.
   *
   * @param {Tenure} tenure
   * @param {boolean} isGranted
   */
  hold(tenure, isGranted) {
    tenure.stop.throwIfSet();
    if (!isGranted) return false;
    tenure.events.emit('grant', tenure, tenure.called);
    tenure.state = 'held';
    tenure.restartTtl(tenure.sent);
    this.renewer.add(tenure);
    return true;
  }

  /**
   * Stops renewing the lease, and releases it if the server may still have it. A release also removes a place, and
   * resumes the renewals if a fence blocks it.
   *
   * @param {Tenure} tenure
   */
  release(tenure) {
    const keep = tenure.isDelivered ? tenure.timeouts.keep : undefined;
    tenure.startRelease();
    const renewal = this.renewer.remove(tenure);
    if (!tenure.mayHold && !tenure.place) return Promise.resolve(tenure.end(now()));
    return renewal ? renewal.then(() => this.releases.release(tenure, keep)) : this.releases.release(tenure, keep);
  }
}

exports.Components = Components;
