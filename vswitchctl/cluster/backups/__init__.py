"""Back up the database, by hand and daily.

The daemon's service starts and stops the timer of the daily backup, so an upgrade or a removal needs no step
for it. A member refuses a backup without a majority, because its copy could be outdated. The outcome is
recorded in the run directory, so that a full disk can be reported.
"""
