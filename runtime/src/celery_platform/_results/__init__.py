"""Extensions of the result backends: retries, failover, chord expiry and the STARTED state."""
