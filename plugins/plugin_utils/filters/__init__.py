"""The implementations of the filters, by topic. filter/index.py registers each module's FilterModule."""
