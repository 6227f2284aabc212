SELECT name, expiry - renewed_at AS ttl, min_margin, takeovers
  FROM leases
 WHERE state = 'held'
 ORDER BY min_margin / extract(epoch FROM expiry - renewed_at) NULLS LAST;
