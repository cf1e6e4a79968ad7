"""Extensions of the result backends: chords, the order of states, outages and the STARTED state."""
