"""The checks of `status` that run on the controller, and its output. module_utils/health has the checks of a single host."""
