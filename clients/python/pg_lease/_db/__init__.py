"""Everything that deals with drivers, pools and connections. Nothing here knows about tenures.

`connections` hands out sessions, and asks `policy` whether to connect or to borrow. `connector`
gets the connection from a source (`sources`, `pools`), and wraps it in a `session`, which runs the
`sql` through one of the `drivers`. `fence` uses the application's own connection instead.
"""
