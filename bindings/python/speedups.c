/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sends and receives of the Python package, as an extension module. The overhead of one call
 * through ctypes exceeds the library's cost for a whole message.
 *
 * The module is optional, and reports no details of errors. If `send`, `reply` or `request` fails,
 * the package checks the arguments and repeats the call on its slow path. The module calls the
 * library that ctypes has loaded.
 *
 * Every call of a socket releases the GIL, even one that does not wait for a peer, because it may
 * wait for the background thread while that runs `admit` or `authorize`.
 */
#define Py_LIMITED_API 0x030a0000
#include <Python.h>
#include <errno.h>

#include "skein/msg_thread.h"
#include "skein/unstable/msg_thread.h"

/* A wait is split into calls of this length, because Python's signal handlers run only between
 * calls (_convert.py). */
#define SLICE_MS 100
/* A message with more pieces than this takes an allocation. */
#define USUAL_PIECE_COUNT 16

/* The buffer protocol is declared here, because it joined the stable ABI only in Python 3.11.
 * Python 3.10 has it in the same form. */
struct python_buffer {
    void *data;
    PyObject *owner;
    Py_ssize_t bytes, item_bytes;
    int is_readonly, dimension_count;
    void *format, *shape, *strides, *suboffsets, *internal;
};
PyAPI_FUNC(int) PyObject_GetBuffer(PyObject *object, struct python_buffer *out_buffer, int flags);
PyAPI_FUNC(void) PyBuffer_Release(struct python_buffer *buffer);
PyAPI_FUNC(int) PyBuffer_FillInfo(struct python_buffer *out_buffer, PyObject *owner, void *data,
                                  Py_ssize_t bytes, int is_readonly, int flags);
#define SLOT_GET_BUFFER 1

static struct {
    __typeof__(skein_msgt_send) *send;
    __typeof__(skein_msgt_reply) *reply;
    __typeof__(skein_msgt_send_lent) *send_lent;
    __typeof__(skein_msgt_reply_lent) *reply_lent;
    __typeof__(skein_msgt_recv) *recv;
    __typeof__(skein_msgt_release) *release;
    __typeof__(skein_msgt_request_start) *request_start;
    __typeof__(skein_msgt_request_wait) *request_wait;
    __typeof__(skein_msgt_request_end) *request_end;
} library;

/* Flags for the Python form of a received message. _fast.py has the same values. */
enum form {
    FORM_ANSWERABLE = 1, /* the object keeps the C message, for a reply */
    FORM_ROUTED = 2,     /* the topic is a routing id */
    FORM_FRAMES = 4,     /* a list, instead of a Message */
    FORM_VIEWS = 8,      /* the contents are memoryviews of the C message */
};

enum attribute {
    BODY,
    TOPIC,
    ROUTING_ID,
    PARTS,
    PEER,
    TAG,
    IDENTITY,
    DEADLINE,
    GAP,
    RECONNECTED,
    FLAGS,
    POINTER,
    OWNER,
    ATTRIBUTE_COUNT
};

static const char *const attribute_texts[ATTRIBUTE_COUNT] = {
    "body",     "topic", "routing_id",  "parts",  "peer",     "tag",   "identity",
    "deadline", "gap",   "reconnected", "_flags", "_pointer", "_owner"};
static PyObject *attribute_names[ATTRIBUTE_COUNT], *message_type, *piece_type, *no_arguments;

static bool
has_arguments(Py_ssize_t count, Py_ssize_t wanted)
{
    if (count == wanted && message_type)
        return true;
    PyErr_Format(PyExc_TypeError, "pass %zd arguments, after a call of bind()", wanted);
    return false;
}

/* ---- messages to send ---- */

/* A message, and what keeps its bytes in place while the GIL is released. */
struct outgoing {
    struct skein_msg message;
    struct skein_bytes *pieces; /* the topic, the body and the parts */
    struct python_buffer *holds;
    size_t piece_count, hold_count;
    struct skein_bytes usual_pieces[USUAL_PIECE_COUNT];
    struct python_buffer usual_holds[USUAL_PIECE_COUNT];
};

static void
outgoing_deinit(struct outgoing *out)
{
    for (size_t i = 0; i < out->hold_count; i++)
        PyBuffer_Release(&out->holds[i]);
    if (out->pieces != out->usual_pieces) {
        PyMem_Free(out->pieces);
        PyMem_Free(out->holds);
    }
}

static bool
add_piece(struct outgoing *out, PyObject *object)
{
    struct python_buffer *hold = &out->holds[out->hold_count];
    PyObject *encoded = NULL;
    if (!PyBytes_CheckExact(object) && PyUnicode_Check(object) &&
        !(object = encoded = PyUnicode_AsEncodedString(object, NULL, "surrogateescape")))
        return false;
    int rc = PyObject_GetBuffer(object, hold, 0); /* this returns a contiguous buffer, or fails */
    Py_XDECREF(encoded);
    if (rc < 0)
        return false;
    out->hold_count++;
    out->pieces[out->piece_count++] =
        (struct skein_bytes){.data = hold->data, .count = (size_t)hold->bytes};
    return true;
}

/* Like add_piece, for a direct argument of the call. A bytes object needs no buffer hold, because
 * it is immutable and the caller keeps it alive. */
static inline bool
add_argument(struct outgoing *out, PyObject *object)
{
    if (!PyBytes_CheckExact(object))
        return add_piece(out, object);
    out->pieces[out->piece_count++] = (struct skein_bytes){
        .data = (const uint8_t *)PyBytes_AsString(object), .count = (size_t)Py_SIZE(object)};
    return true;
}

/* **Returns** the length of a list or a tuple; -1 for anything else. */
static Py_ssize_t
length_of(PyObject *sequence)
{
    return PyTuple_CheckExact(sequence) || PyList_CheckExact(sequence) ? Py_SIZE(sequence) : -1;
}

/* Builds a message from @topic, @body and the sequence @rest. If @topic or @body is Ellipsis, its
 * value is taken from the next item of @rest. @topic may be NULL. Always call outgoing_deinit
 * afterwards. **Returns** false, perhaps with an exception, for arguments that the package's ctypes
 * path must handle or reject. */
static bool
outgoing_init(struct outgoing *out, PyObject *topic, PyObject *body, PyObject *rest)
{
    Py_ssize_t count = length_of(rest);
    out->pieces = out->usual_pieces;
    out->holds = out->usual_holds;
    out->piece_count = out->hold_count = 0;
    if (count < 0 || count > SKEIN_MSG_PART_COUNT_MAX + 1)
        return false;
    if (count + 2 > USUAL_PIECE_COUNT) {
        out->pieces = PyMem_Malloc((size_t)(count + 2) * sizeof(*out->pieces));
        out->holds = PyMem_Malloc((size_t)(count + 2) * sizeof(*out->holds));
        if (!out->pieces || !out->holds)
            return false;
    }
    if (!topic)
        out->pieces[out->piece_count++] = (struct skein_bytes){0};
    else if (topic != Py_Ellipsis && !add_argument(out, topic))
        return false;
    if (body != Py_Ellipsis && !add_argument(out, body))
        return false;
    for (Py_ssize_t i = 0; i < count; i++) {
        PyObject *item = PySequence_GetItem(rest, i);
        bool is_added = item && add_piece(out, item);
        Py_XDECREF(item);
        if (!is_added)
            return false;
    }
    if (out->piece_count < 2)
        return false;
    out->message = skein_msg_of(out->pieces[1].data, out->pieces[1].count);
    out->message.topic = out->pieces[0];
    out->message.part_count = (uint32_t)out->piece_count - 2;
    out->message.parts = out->piece_count > 2 ? out->pieces + 2 : NULL;
    if (topic == Py_Ellipsis && out->message.topic.count == 0)
        out->message.flags = SKEIN_MSG_TOPIC_EMPTY;
    return true;
}

/* ---- received messages ---- */

/* Sets an attribute, and consumes the reference to @value. @value is NULL after an exception. */
static bool
set(PyObject *object, enum attribute attribute, PyObject *value)
{
    bool done = value && PyObject_SetAttr(object, attribute_names[attribute], value) == 0;
    Py_XDECREF(value);
    return done;
}

static bool
set_number(PyObject *object, enum attribute attribute, uint64_t value)
{
    return value == 0 || set(object, attribute, PyLong_FromUnsignedLongLong(value));
}

static PyObject *
text_of(const void *data, size_t count, const char *errors)
{
    return PyUnicode_DecodeUTF8(data, (Py_ssize_t)count, errors);
}

static PyObject *
bytes_of(const struct skein_bytes *view)
{
    return PyBytes_FromStringAndSize((const char *)view->data, (Py_ssize_t)view->count);
}

/* The object behind a memoryview: a part of the message that @owner keeps alive. */
struct piece {
    PyObject base;
    PyObject *owner;
    struct skein_bytes bytes;
};

static int
piece_get_buffer(PyObject *object, struct python_buffer *out_buffer, int flags)
{
    const struct skein_bytes *bytes = &((struct piece *)object)->bytes;
    const void *data = bytes->count > 0 ? (const void *)bytes->data : "";
    return PyBuffer_FillInfo(out_buffer, object, (void *)(uintptr_t)data, (Py_ssize_t)bytes->count,
                             true, flags);
}

static void
piece_free(PyObject *object)
{
    Py_XDECREF(((struct piece *)object)->owner);
    PyObject_Free(object);
    Py_DECREF(piece_type);
}

/* **Returns** a memoryview that keeps @viewed alive, or a copy of the bytes if @viewed is NULL. */
static PyObject *
contents_of(const struct skein_bytes *bytes, PyObject *viewed)
{
    if (!viewed)
        return bytes_of(bytes);
    struct piece *piece = PyObject_New(struct piece, (PyTypeObject *)piece_type);
    if (!piece)
        return NULL;
    piece->owner = Py_NewRef(viewed);
    piece->bytes = *bytes;
    PyObject *view = PyMemoryView_FromObject(&piece->base);
    Py_DECREF(&piece->base);
    return view;
}

/* Lists the message's parts. They are preceded by the body if @head_count is 1, and by the topic
 * and the body if it is 2. */
static PyObject *
list_of(const struct skein_msg *message, Py_ssize_t head_count, PyObject *viewed)
{
    Py_ssize_t count = head_count + message->part_count;
    PyObject *list = PyList_New(count);
    for (Py_ssize_t i = 0; list && i < count; i++) {
        PyObject *item;
        if (i >= head_count)
            item = contents_of(&message->parts[i - head_count], viewed);
        else if (i == head_count - 1)
            item = contents_of(&message->body, viewed);
        else
            item = bytes_of(&message->topic);
        if (!item || PyList_SetItem(list, i, item) < 0)
            Py_CLEAR(list);
    }
    return list;
}

/* Builds the list that the Python property Message.frames would return. */
static PyObject *
frames_of(const struct skein_msg *message, long form, PyObject *viewed)
{
    bool has_topic = message->topic.count > 0 && !(form & FORM_ROUTED) &&
                     !(message->flags & SKEIN_MSG_TOPIC_IN_BODY);
    return list_of(message, has_topic || message->flags & SKEIN_MSG_TOPIC_EMPTY ? 2 : 1, viewed);
}

static bool
fill_topic(PyObject *object, const struct skein_bytes *topic, long form)
{
    if (topic->count == 0)
        return true;
    if (form & FORM_ROUTED)
        return set(object, ROUTING_ID, bytes_of(topic));
    return set(object, TOPIC, text_of(topic->data, topic->count, "surrogateescape"));
}

/* Sets the attributes of @object from @message. Attributes that are not set here keep the defaults
 * of the class. */
static bool
fill(PyObject *object, const struct skein_msg *message, long form, PyObject *viewed)
{
    const char *name = message->identity ? message->identity->name : "";
    return set(object, BODY, contents_of(&message->body, viewed)) &&
           set(object, PEER, PyLong_FromUnsignedLongLong(message->peer)) &&
           fill_topic(object, &message->topic, form) &&
           (message->part_count == 0 || set(object, PARTS, list_of(message, 0, viewed))) &&
           (!name[0] || set(object, IDENTITY, text_of(name, strlen(name), "replace"))) &&
           set_number(object, TAG, message->tag) && set_number(object, GAP, message->gap_count) &&
           (message->deadline_ns == 0 || message->deadline_ns == SKEIN_NEVER ||
            set(object, DEADLINE, PyFloat_FromDouble((double)message->deadline_ns / 1e9))) &&
           set_number(object, FLAGS, message->flags) &&
           (!(message->flags & SKEIN_MSG_RECONNECTED) ||
            set(object, RECONNECTED, Py_NewRef(Py_True)));
}

static void
free_owned(PyObject *capsule)
{
    library.release(PyCapsule_GetPointer(capsule, NULL));
}

/* Converts @message to its Python @form. @owner frees the C message, and is NULL if the form does
 * not keep it. */
static PyObject *
convert(struct skein_msg *message, long form, PyObject *owner)
{
    PyObject *viewed = form & FORM_VIEWS ? owner : NULL;
    if (form & FORM_FRAMES)
        return frames_of(message, form, viewed);
    newfunc make = (newfunc)PyType_GetSlot((PyTypeObject *)message_type, Py_tp_new);
    PyObject *object = make((PyTypeObject *)message_type, no_arguments, NULL);
    bool done = object && fill(object, message, form, viewed);
    if (done && form & FORM_ANSWERABLE)
        done = set(object, OWNER, Py_NewRef(owner)) &&
               set(object, POINTER, PyLong_FromVoidPtr(message));
    if (!done)
        Py_CLEAR(object);
    return object;
}

/* Takes ownership of @message. **Returns** the message in its Python @form; its address as an
 * integer if its status is not 0; NULL after an exception. */
static PyObject *
adopt(struct skein_msg *message, long form)
{
    if (message->status != 0)
        return PyLong_FromVoidPtr(message);
    bool is_kept = form & (FORM_ANSWERABLE | FORM_VIEWS);
    PyObject *owner = is_kept ? PyCapsule_New(message, NULL, free_owned) : NULL;
    PyObject *object = owner || !is_kept ? convert(message, form, owner) : NULL;
    if (owner)
        Py_DECREF(owner);
    else
        library.release(message);
    return object;
}

/* ---- the functions ---- */

/* Tries once to send or reply. It waits only if the call has no timeout, so that the package never
 * has to compute a remaining time. */
static PyObject *
attempt(PyObject *address, struct outgoing *out, bool is_valid, const struct skein_msg *request,
        PyObject *timeout)
{
    struct skein_msgt *socket = is_valid ? PyLong_AsVoidPtr(address) : NULL;
    int rc = -SKEIN_EINVALID, timeout_ms = timeout == Py_None ? SLICE_MS : 0;
    if (socket && !PyErr_Occurred()) {
        PyThreadState *thread = PyEval_SaveThread();
        rc = request ? library.reply(socket, request, &out->message, timeout_ms)
                     : library.send(socket, &out->message, timeout_ms);
        PyEval_RestoreThread(thread);
    }
    if (rc < 0)
        PyErr_Clear();
    outgoing_deinit(out);
    return PyBool_FromLong(rc == 0);
}

/* send(socket, timeout, topic, body, parts[, peer, tag, deadline_ns]): returns whether the message
 * was queued. */
static PyObject *
send_message(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!has_arguments(count, count > 5 ? 8 : 5))
        return NULL;
    struct outgoing out;
    bool is_valid = outgoing_init(&out, arguments[2], arguments[3], arguments[4]);
    uint64_t *numbers[] = {&out.message.peer, &out.message.tag, &out.message.deadline_ns};
    for (Py_ssize_t i = 5; i < count && is_valid; i++) {
        *numbers[i - 5] = PyLong_AsUnsignedLongLong(arguments[i]);
        is_valid = *numbers[i - 5] != UINT64_MAX || !PyErr_Occurred();
    }
    return attempt(arguments[0], &out, is_valid, NULL, arguments[1]);
}

/* reply(socket, timeout, request, body, parts): as send. `request` is an address. */
static PyObject *
send_reply(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!has_arguments(count, 5))
        return NULL;
    const struct skein_msg *request = PyLong_AsVoidPtr(arguments[2]);
    if (!request)
        return NULL;
    struct outgoing out;
    bool is_valid = outgoing_init(&out, NULL, arguments[3], arguments[4]);
    return attempt(arguments[0], &out, is_valid, request, arguments[1]);
}

/*
 * offer(socket, timeout_ms, request, pieces, peer, tag, deadline_ns, flags, status, release,
 * ticket): sends a message that the package has checked, and returns the library's result. `pieces`
 * are its topic, body and parts. `request` may be 0. Unless `release` is 0, the caller keeps the
 * pieces in place.
 */
static PyObject *
offer(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!has_arguments(count, 11))
        return NULL;
    struct outgoing out;
    struct skein_msg *message = &out.message;
    if (!outgoing_init(&out, Py_Ellipsis, Py_Ellipsis, arguments[3])) {
        outgoing_deinit(&out);
        return PyErr_Occurred() ? NULL : PyLong_FromLong(-SKEIN_ETOOBIG);
    }
    struct skein_msgt *socket = PyLong_AsVoidPtr(arguments[0]);
    int timeout_ms = (int)PyLong_AsLong(arguments[1]);
    const struct skein_msg *request = PyLong_AsVoidPtr(arguments[2]);
    message->peer = PyLong_AsUnsignedLongLongMask(arguments[4]);
    message->tag = PyLong_AsUnsignedLongLongMask(arguments[5]);
    message->deadline_ns = PyLong_AsUnsignedLongLongMask(arguments[6]);
    message->flags = (uint32_t)PyLong_AsLong(arguments[7]);
    message->status = (int32_t)PyLong_AsLong(arguments[8]);
    void (*release)(void *) = (void (*)(void *))PyLong_AsVoidPtr(arguments[9]);
    void *ticket = PyLong_AsVoidPtr(arguments[10]);
    PyObject *result = NULL;
    if (!PyErr_Occurred()) {
        PyThreadState *thread = PyEval_SaveThread();
        int rc;
        if (release && request)
            rc = library.reply_lent(socket, request, message, release, ticket, timeout_ms);
        else if (release)
            rc = library.send_lent(socket, message, release, ticket, timeout_ms);
        else if (request)
            rc = library.reply(socket, request, message, timeout_ms);
        else
            rc = library.send(socket, message, timeout_ms);
        PyEval_RestoreThread(thread);
        result = PyLong_FromLong(rc);
    }
    outgoing_deinit(&out);
    return result;
}

/* recv(socket, form, timeout_ms): returns the next message as adopt() does, or a negative error. */
static PyObject *
receive(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!has_arguments(count, 3))
        return NULL;
    struct skein_msgt *socket = PyLong_AsVoidPtr(arguments[0]);
    long form = PyLong_AsLong(arguments[1]);
    int timeout_ms = (int)PyLong_AsLong(arguments[2]);
    if (PyErr_Occurred())
        return NULL;
    struct skein_msg *message;
    PyThreadState *thread = PyEval_SaveThread();
    int rc = library.recv(socket, &message, timeout_ms);
    PyEval_RestoreThread(thread);
    return rc < 0 ? PyLong_FromLong(rc) : adopt(message, form);
}

static PyObject *
exchange(struct skein_msgt *socket, const struct skein_msg *request, int timeout_ms)
{
    struct skein_msgt_pending *pending;
    struct skein_msg *reply = NULL;
    PyThreadState *thread = PyEval_SaveThread();
    int rc = library.request_start(socket, request, &pending, timeout_ms);
    for (bool waits = rc == 0; waits;) {
        rc = library.request_wait(pending, &reply, SLICE_MS);
        if (rc != -SKEIN_EAGAIN && rc != -EINTR)
            break;
        PyEval_RestoreThread(thread);
        waits = PyErr_CheckSignals() == 0;
        thread = PyEval_SaveThread();
    }
    library.request_end(pending);
    PyEval_RestoreThread(thread);
    if (reply)
        return adopt(reply, 0);
    return PyErr_Occurred() ? NULL : PyLong_FromLong(rc);
}

/* request(socket, timeout_ms, body, parts): as recv, or None if nothing was sent. */
static PyObject *
send_request(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!has_arguments(count, 4))
        return NULL;
    struct skein_msgt *socket = PyLong_AsVoidPtr(arguments[0]);
    int timeout_ms = (int)PyLong_AsLong(arguments[1]);
    if (PyErr_Occurred())
        return NULL;
    struct outgoing out;
    bool is_valid = outgoing_init(&out, NULL, arguments[2], arguments[3]);
    if (!is_valid)
        PyErr_Clear();
    PyObject *result = is_valid ? exchange(socket, &out.message, timeout_ms) : Py_NewRef(Py_None);
    outgoing_deinit(&out);
    return result;
}

/* bind(Message, addresses): stores the Message class and the addresses of the C functions, which
 * must be in the order of the fields of `library`. */
static PyObject *
bind_library(PyObject *module, PyObject *arguments)
{
    PyObject *type;
    unsigned long at[9];
    if (!PyArg_ParseTuple(arguments, "O!(kkkkkkkkk)", &PyType_Type, &type, &at[0], &at[1], &at[2],
                          &at[3], &at[4], &at[5], &at[6], &at[7], &at[8]))
        return NULL;
    _Static_assert(sizeof(at) == sizeof(library), "one address for each function");
    memcpy(&library, at, sizeof(library));
    Py_XDECREF(message_type);
    message_type = Py_NewRef(type);
    Py_RETURN_NONE;
}

#define FASTCALL(function) (PyCFunction)(void (*)(void))(function), METH_FASTCALL, NULL

PyMODINIT_FUNC PyInit__speedups(void);

PyMODINIT_FUNC
PyInit__speedups(void)
{
    static PyMethodDef methods[] = {{"bind", bind_library, METH_VARARGS, NULL},
                                    {"send", FASTCALL(send_message)},
                                    {"reply", FASTCALL(send_reply)},
                                    {"recv", FASTCALL(receive)},
                                    {"request", FASTCALL(send_request)},
                                    {"offer", FASTCALL(offer)},
                                    {0}};
    static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_speedups", .m_size = -1,
                                     .m_methods = methods};
    static PyType_Slot slots[] = {
        {SLOT_GET_BUFFER, (void *)piece_get_buffer}, {Py_tp_dealloc, (void *)piece_free}, {0}};
    static PyType_Spec piece = {"skein._speedups.Piece", sizeof(struct piece), 0,
                                Py_TPFLAGS_DEFAULT | Py_TPFLAGS_DISALLOW_INSTANTIATION, slots};
    if (!(piece_type = PyType_FromSpec(&piece)))
        return NULL;
    for (size_t i = 0; i < ATTRIBUTE_COUNT; i++)
        if (!(attribute_names[i] = PyUnicode_InternFromString(attribute_texts[i])))
            return NULL;
    return (no_arguments = PyTuple_New(0)) ? PyModule_Create(&definition) : NULL;
}
