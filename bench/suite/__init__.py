# SPDX-License-Identifier: Apache-2.0
"""The sections of bench/run. Each is a function whose docstring is its method in the report."""
