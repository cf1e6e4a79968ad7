"""A team's Molecule scenario: a lab that is derived from one of its environments, and the checks of that lab."""
