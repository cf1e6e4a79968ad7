"""Fetching an application's source, selecting its files and packing them as a release. This code runs on the controller.

`packing.pack_release` lists the steps. The package `builds` turns the archive into a virtual environment on a host.
"""
