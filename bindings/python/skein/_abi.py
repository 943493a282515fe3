# SPDX-License-Identifier: Apache-2.0
"""The declarations of skein/msg_thread.h and the headers that go with it, for ctypes."""

import ctypes
import os
from ctypes import (
    CFUNCTYPE,
    POINTER,
    Structure,
    c_bool,
    c_char,
    c_char_p,
    c_int,
    c_int32,
    c_short,
    c_size_t,
    c_ssize_t,
    c_uint,
    c_uint8,
    c_uint32,
    c_uint64,
    c_void_p,
)
from pathlib import Path
from typing import Any

TEXT_BYTES = 256
WHY_BYTES_MAX = 512
ETIMEDOUT = 4098
EAGAIN = 4099
ECLOSED = 4101
EEOF = 4102
ETOOBIG = 4106
EINVALID = 4107
NEVER = 2**64 - 1
DROP_COUNT = 12
DROP_COUNT_MAX = 24
MSG_HOLD = 6
MSG_CLOSE_GIVES_UP = 7
MSG_HOLD_UNTIL_TAKE = 3
MSG_RECONNECTED = 1
MSG_TOPIC_IN_BODY = 2
MSG_TOPIC_EMPTY = 4
MSG_SHARE_PARTS = 8
MSG_SECRET_BYTES_MAX = 256

# Ends a struct of which only the start is declared here. Zeros select the defaults of the rest.
_REST = ("_rest", c_uint64 * 64)


def _reserved(word_count: int) -> tuple[str, Any]:
    return ("reserved", c_uint64 * word_count)


def _fields(*groups: tuple[str, Any]) -> list[tuple[str, Any]]:
    return [(name, kind) for names, kind in groups for name in names.split()]


class skein_bytes(Structure):
    _fields_ = _fields(("buf data", c_void_p), ("count", c_size_t))


class skein_identity(Structure):
    _fields_ = _fields(("kind", c_int), ("key", c_uint8 * 32), ("name", c_char * TEXT_BYTES))


class skein_msg(Structure):
    _fields_ = _fields(
        ("body topic", skein_bytes),
        ("parts", POINTER(skein_bytes)),
        ("part_count", c_uint32),
        ("status", c_int32),
        ("peer tag deadline_ns", c_uint64),
        ("identity", POINTER(skein_identity)),
        ("gap_count flags", c_uint32),
        ("internal", c_uint64 * 2),
    )


class skein_msg_options(Structure):
    _fields_ = _fields(
        ("name", c_char_p),
        ("profile overflow", c_int),
        ("message_bytes_max peer_send_bytes_max peer_recv_bytes_max", c_size_t),
        ("send_bytes_max recv_bytes_max", c_size_t),
        ("peer_count_max request_count_max", c_uint32),
        ("timeout_ns handshake_ns reconnect_ns_min reconnect_ns_max", c_uint64),
        ("heartbeat_ns heartbeat_timeout_ns linger_ns", c_uint64),
        ("compression compression_level", c_int),
        ("compress_bytes_min", c_size_t),
        ("resend", c_bool),
        ("dedup_bytes_max", c_size_t),
        ("prefix_topics", c_bool),
        ("last_value_bytes_max", c_size_t),
        ("peer_metrics_count_max", c_uint32),
        ("dns authorize on_event arg", c_void_p),
        ("routing_id", c_char_p),
        ("routing_id_bytes", c_size_t),
        ("raw verbose_subscriptions latest_only", c_bool),
        _reserved(16),
    )


class skein_msg_event(Structure):
    _fields_ = _fields(
        ("kind endpoint", c_int),
        ("peer", c_uint64),
        ("identity", POINTER(skein_identity)),
        ("error", c_int),
        ("text", c_char_p),
        ("routing_id", skein_bytes),
        _reserved(2),
    )


class skein_msg_hook(Structure):
    _fields_ = _fields(("run arg", c_void_p))


class skein_msg_token(Structure):
    _fields_ = _fields(
        ("token", c_char_p),
        ("token_bytes", c_size_t),
        ("admit arg", c_void_p),
        _reserved(4),
    )


class skein_msg_challenge(Structure):
    _fields_ = _fields(
        ("secret", c_char_p),
        ("secret_bytes", c_size_t),
        ("name", c_char_p),
        ("lookup arg", c_void_p),
        _reserved(4),
    )


class skein_msg_zmtp_options(Structure):
    _fields_ = _fields(
        ("mechanism", c_int),
        ("reverse_roles", c_bool),
        ("username password secret_key server_key", c_char_p),
        ("admit arg", c_void_p),
        ("routing_id", c_char_p),
        _reserved(8),
    )


class skein_msg_endpoint_options(Structure):
    _fields_ = _fields(
        ("dialect", c_int),
        ("dialect_mask", c_uint),
        ("no_extensions", c_bool),
        ("hook", skein_msg_hook),
        ("zmtp", skein_msg_zmtp_options),
        ("transport transport_options", c_void_p),
        ("peer_routing_id", c_char_p),
        _reserved(8),
    )


# The structs of the headers for TLS, QUIC and threads, without their prefix.


class tls_certificate(Structure):
    _fields_ = _fields(("chain_file key_file chain_pem key_pem", c_char_p))


class tls_options(Structure):
    _fields_ = _fields(
        ("certificate", tls_certificate),
        ("self_signed_name", c_char_p),
        ("key sni_certificates", c_void_p),
        ("sni_certificate_count", c_size_t),
        ("ca_file ca_pem crl_file pins", c_char_p),
        ("pin_count", c_size_t),
        ("client_certificate_optional insecure_skip_verify", c_bool),
        ("admit admit_arg protocols", c_void_p),
        ("protocol_count", c_size_t),
        ("allow_tls12", c_bool),
        _REST,
    )


class tls_error(Structure):
    _fields_ = _fields(
        ("failure", c_int),
        ("text", c_char * 512),
        _reserved(4),
    )


class msg_tls_options(Structure):
    _fields_ = _fields(("tls", c_void_p), ("server", c_char_p), _REST)


class quic_options(Structure):
    _fields_ = _fields(
        ("tls admit admit_arg reset_key shards", c_void_p),
        ("handshake_timeout_ns idle_timeout_ns keep_alive_ns", c_uint64),
        ("stream_window_bytes connection_window_bytes budget_bytes", c_size_t),
        ("stream_count_max connection_count_max handshake_count_max", c_uint32),
        ("always_retry", c_bool),
        ("packet_bytes", c_uint32),
        _reserved(8),
    )


class msg_quic_options(Structure):
    _fields_ = _fields(("quic", quic_options), ("server", c_char_p), _REST)


class msgt_poll_item(Structure):
    _fields_ = _fields(("socket", c_void_p), ("fd", c_int), ("events revents", c_short))


class msgt_notice(Structure):
    _fields_ = _fields(
        ("tag", c_uint64), ("event", POINTER(skein_msg_event)), ("dropped_count", c_uint64)
    )


class skein_msg_traffic(Structure):
    _fields_ = _fields(
        ("sent_count sent_bytes received_count received_bytes", c_uint64),
        ("send_queue_bytes recv_queue_bytes", c_uint64),
        ("drop_counts", c_uint64 * DROP_COUNT_MAX),
        ("gap_count", c_uint64),
        _reserved(4),
    )


class skein_msg_latency(Structure):
    _fields_ = _fields(
        ("count p50_ns p99_ns p999_ns max_ns", c_uint64),
        _reserved(2),
    )


class skein_msg_stats(Structure):
    _fields_ = _fields(
        ("traffic", skein_msg_traffic),
        ("latency", skein_msg_latency),
        ("unconfirmed_count unmatched_count request_count timeout_count resend_count", c_uint64),
        ("peer_count handshake_count connect_count reconnect_count dial_failure_count", c_uint64),
        ("handshake_failure_count refused_count protocol_error_count", c_uint64),
        ("heartbeat_failure_count denied_count", c_uint64),
        _reserved(8),
    )


class skein_msg_close_report(Structure):
    _fields_ = _fields(
        ("unsent_count unconfirmed_count unread_count", c_uint64),
        ("stats", skein_msg_stats),
        _reserved(4),
    )


authorize_fn = CFUNCTYPE(c_bool, c_void_p, POINTER(skein_identity), c_int, c_void_p, c_size_t)
token_admit_fn = CFUNCTYPE(c_bool, c_void_p, c_void_p, c_size_t, c_void_p)
lookup_fn = CFUNCTYPE(c_ssize_t, c_void_p, c_char_p, c_void_p)
zmtp_admit_fn = CFUNCTYPE(c_bool, c_void_p, c_char_p, c_char_p)
tls_admit_fn = CFUNCTYPE(c_bool, c_void_p, POINTER(skein_identity))

_PROTOTYPES: dict[str, list[Any]] = {  # the result, then the arguments
    "skein_error_name": [c_char_p, c_int],
    "skein_error_text": [c_char_p, c_int],
    "skein_msg_error": [c_int, c_void_p],
    "skein_msg_error_is_temporary": [c_bool, c_void_p],
    "skein_msg_drop_name": [c_char_p, c_int],
    "skein_msg_token_hook": [skein_msg_hook, c_void_p],
    "skein_msg_challenge_hook": [skein_msg_hook, c_void_p],
    "skein_msg_curve_generate": [c_int, c_char_p, c_char_p],
    "skein_tls_close": [None, c_void_p],
    "skein_msgt_open": [c_int, c_void_p, c_int, c_void_p, c_char_p],
    "skein_msgt_listen": [c_int, c_void_p, c_char_p, c_void_p, c_char_p],
    "skein_msgt_connect": [c_int, c_void_p, c_char_p, c_void_p, c_char_p],
    "skein_msgt_endpoint_url": [c_int, c_void_p, c_int, c_char_p],
    "skein_msgt_endpoint_close": [c_int, c_void_p, c_int],
    "skein_msgt_disconnect": [c_int, c_void_p, c_uint64],
    "skein_msgt_tls_open": [c_int, c_void_p, c_void_p, c_void_p, c_void_p],
    "skein_msgt_tls_reload": [c_int, c_void_p, c_void_p, c_void_p],
    "skein_msgt_send": [c_int, c_void_p, c_void_p, c_int],
    "skein_msgt_reply": [c_int, c_void_p, c_void_p, c_void_p, c_int],
    "skein_msgt_recv": [c_int, c_void_p, c_void_p, c_int],
    "skein_msgt_request_start": [c_int, c_void_p, c_void_p, c_void_p, c_int],
    "skein_msgt_send_lent": [c_int, *[c_void_p] * 4, c_int],
    "skein_msgt_reply_lent": [c_int, *[c_void_p] * 5, c_int],
    "skein_msgt_request_start_lent": [c_int, *[c_void_p] * 5, c_int],
    "skein_msgt_recv_into": [c_int, c_void_p, c_void_p, c_size_t, c_void_p, c_int],
    "skein_msgt_leave": [c_int, c_void_p],
    "skein_msgt_request_wait": [c_int, c_void_p, c_void_p, c_int],
    "skein_msgt_request_end": [None, c_void_p],
    "skein_msgt_request_cancel": [c_int, c_void_p, c_uint64],
    "skein_msgt_release": [None, c_void_p],
    "skein_msgt_subscribe": [c_int, c_void_p, c_char_p, c_size_t],
    "skein_msgt_unsubscribe": [c_int, c_void_p, c_char_p, c_size_t],
    "skein_msgt_wait_subscribed": [c_int, c_void_p, c_int],
    "skein_msgt_wait_subscribers": [c_int, c_void_p, c_char_p, c_size_t, c_size_t, c_int],
    "skein_msgt_wait_peers": [c_int, c_void_p, c_size_t, c_int],
    "skein_msgt_wait_routing_id": [c_int, c_void_p, c_char_p, c_size_t, c_void_p, c_int],
    "skein_msgt_set": [c_int, c_void_p, c_int, c_uint64, c_char_p],
    "skein_msgt_fd": [c_int, c_void_p, c_short],
    "skein_msgt_poll": [c_int, c_void_p, c_size_t, c_int],
    "skein_msgt_proxy": [c_int, c_void_p, c_void_p, c_void_p, c_int],
    "skein_msgt_flush": [c_int, c_void_p, c_int],
    "skein_msgt_stats_read": [c_int, c_void_p, c_void_p],
    "skein_msgt_last_error": [c_char_p, c_void_p, c_char_p],
    "skein_msgt_shutdown": [c_int, c_void_p, c_int, c_void_p],
    "skein_msgt_review_requests": [c_int, c_void_p, c_void_p, c_size_t],
    "skein_msgt_retire": [c_int, c_void_p, c_int],
    "skein_msgt_close": [c_int, c_void_p],
    "skein_msgt_mailbox_open": [c_void_p],
    "skein_msgt_mailbox_release": [None, c_void_p],
    "skein_msgt_mailbox_wait": [c_int, c_void_p, c_int],
}


def _load() -> ctypes.CDLL:
    bundled = Path(__file__).with_name("libskein-msg.so")
    default = str(bundled) if bundled.exists() else "libskein-msg.so.2"
    chosen = os.environ.get("SKEIN_LIBRARY", "")
    # libskein.so is a linker script, which cannot be loaded. The messaging part lies beside it.
    if os.path.basename(chosen) == "libskein.so":
        chosen = os.path.join(os.path.dirname(chosen), "libskein-msg.so.2")
    try:
        library = ctypes.CDLL(chosen or default)
        for name, (result, *arguments) in _PROTOTYPES.items():
            function = getattr(library, name)
            function.restype = result
            function.argtypes = arguments
    except (OSError, AttributeError) as error:
        raise ImportError(
            f"{error}; install the package with pip, or set SKEIN_LIBRARY to its libskein.so"
        ) from error
    return library


lib = _load()
