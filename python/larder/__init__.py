"""Helpers for programs that use a Larder mount. None of them needs root or a connection to a daemon."""
from .files import CacheUsage, UnsupportedPathError, cached, flush, prefetch
from .sampler import LarderSampler

__all__ = ["CacheUsage", "LarderSampler", "UnsupportedPathError", "cached", "flush", "prefetch"]
