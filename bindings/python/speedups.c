/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The usual sends and receives of the Python package, as an extension module. A call through ctypes
 * costs more than the library needs for a whole message.
 *
 * The module is optional. It handles only plain bodies and reports no errors: whatever it has not
 * done, the package does again through ctypes. It calls the library that ctypes has loaded.
 */
#define Py_LIMITED_API 0x030a0000
#include <Python.h>
#include <errno.h>

#include "skein/msg_thread.h"

/* Signal handlers run only between calls (_convert.py). */
#define SLICE_MS 100

static struct {
    __typeof__(skein_msgt_send) *send;
    __typeof__(skein_msgt_reply) *reply;
    __typeof__(skein_msgt_recv) *recv;
    __typeof__(skein_msgt_free) *free;
    __typeof__(skein_msgt_request_start) *request_start;
    __typeof__(skein_msgt_request_wait) *request_wait;
    __typeof__(skein_msgt_request_end) *request_end;
} library;

enum attribute { BODY, TOPIC, PEER, TAG, IDENTITY, POINTER, OWNER, ATTRIBUTE_COUNT };

static const char *const attribute_texts[ATTRIBUTE_COUNT] = {"body",     "topic",    "peer",  "tag",
                                                             "identity", "_pointer", "_owner"};
static PyObject *attribute_names[ATTRIBUTE_COUNT], *message_type, *no_arguments;

static bool
has_arguments(Py_ssize_t count, Py_ssize_t wanted)
{
    if (count == wanted && message_type)
        return true;
    PyErr_Format(PyExc_TypeError, "pass %zd arguments, after a call of bind()", wanted);
    return false;
}

/* Only a call without a timeout waits here, so that there is no time left to work out. */
static int
wait_ms(PyObject *timeout)
{
    return timeout == Py_None ? SLICE_MS : 0;
}

static struct skein_msg
message_of(PyObject *body)
{
    return (struct skein_msg){.body = {.data = (const uint8_t *)PyBytes_AsString(body),
                                       .count = (size_t)PyBytes_Size(body)}};
}

/* ---- received messages ---- */

/* Takes over @value, which is NULL after an exception. */
static bool
set(PyObject *object, enum attribute attribute, PyObject *value)
{
    bool done = value && PyObject_SetAttr(object, attribute_names[attribute], value) == 0;
    Py_XDECREF(value);
    return done;
}

static PyObject *
text_of(const void *data, size_t count, const char *errors)
{
    return PyUnicode_DecodeUTF8(data, (Py_ssize_t)count, errors);
}

/* The class has the defaults of all that is left out. */
static bool
fill(PyObject *object, const struct skein_msg *message)
{
    const char *name = message->identity ? message->identity->name : "";
    const struct skein_bytes *body = &message->body, *topic = &message->topic;
    return set(object, BODY,
               PyBytes_FromStringAndSize((const char *)body->data, (Py_ssize_t)body->count)) &&
           set(object, PEER, PyLong_FromUnsignedLongLong(message->peer)) &&
           (message->tag == 0 || set(object, TAG, PyLong_FromUnsignedLongLong(message->tag))) &&
           (!name[0] || set(object, IDENTITY, text_of(name, strlen(name), "replace"))) &&
           (topic->count == 0 ||
            set(object, TOPIC, text_of(topic->data, topic->count, "surrogateescape")));
}

static void
free_owned(PyObject *capsule)
{
    library.free(PyCapsule_GetPointer(capsule, NULL));
}

/* Takes over @message. **Returns** a Message; its address if it is not plain; NULL. */
static PyObject *
adopt(struct skein_msg *message, bool to_answer)
{
    if (message->status != 0 || message->part_count > 0 || message->flags != 0 ||
        message->gap_count > 0)
        return PyLong_FromVoidPtr(message);
    newfunc make = (newfunc)PyType_GetSlot((PyTypeObject *)message_type, Py_tp_new);
    PyObject *object = make((PyTypeObject *)message_type, no_arguments, NULL);
    bool done = object && fill(object, message);
    PyObject *owner = done && to_answer ? PyCapsule_New(message, NULL, free_owned) : NULL;
    if (!owner)
        library.free(message);
    if (done && to_answer)
        done = set(object, OWNER, owner) && set(object, POINTER, PyLong_FromVoidPtr(message));
    if (!done)
        Py_CLEAR(object);
    return object;
}

/* ---- the functions ---- */

/* send(socket, body, request, timeout): whether it is queued. `request` is an address, or None. */
static PyObject *
send_plain(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!has_arguments(count, 4))
        return NULL;
    if (!PyBytes_CheckExact(arguments[1]))
        Py_RETURN_FALSE;
    struct skein_msgt *socket = PyLong_AsVoidPtr(arguments[0]);
    struct skein_msg message = message_of(arguments[1]);
    struct skein_msg *request = arguments[2] == Py_None ? NULL : PyLong_AsVoidPtr(arguments[2]);
    if (PyErr_Occurred())
        return NULL;
    int timeout_ms = wait_ms(arguments[3]);
    PyThreadState *thread = PyEval_SaveThread();
    int rc = request ? library.reply(socket, request, &message, timeout_ms)
                     : library.send(socket, &message, timeout_ms);
    PyEval_RestoreThread(thread);
    return PyBool_FromLong(rc == 0);
}

/* recv(socket, to_answer, timeout): as adopt(), or a negative error. */
static PyObject *
recv_plain(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!has_arguments(count, 3))
        return NULL;
    struct skein_msgt *socket = PyLong_AsVoidPtr(arguments[0]);
    if (!socket)
        return NULL;
    struct skein_msg *message;
    int timeout_ms = wait_ms(arguments[2]);
    PyThreadState *thread = PyEval_SaveThread();
    int rc = library.recv(socket, &message, timeout_ms);
    PyEval_RestoreThread(thread);
    return rc < 0 ? PyLong_FromLong(rc) : adopt(message, arguments[1] == Py_True);
}

/* request(socket, body, timeout_ms): as recv. `body` must be bytes. */
static PyObject *
request_plain(PyObject *module, PyObject *const *arguments, Py_ssize_t count)
{
    if (!has_arguments(count, 3))
        return NULL;
    struct skein_msgt *socket = PyLong_AsVoidPtr(arguments[0]);
    struct skein_msg message = message_of(arguments[1]), *reply = NULL;
    int timeout_ms = (int)PyLong_AsLong(arguments[2]);
    if (PyErr_Occurred())
        return NULL;
    struct skein_msgt_pending *pending;
    PyThreadState *thread = PyEval_SaveThread();
    int rc = library.request_start(socket, &message, &pending, timeout_ms);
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
        return adopt(reply, false);
    return PyErr_Occurred() ? NULL : PyLong_FromLong(rc);
}

/* bind(Message, addresses): `addresses` are those of `library`'s functions, in its order. */
static PyObject *
bind_library(PyObject *module, PyObject *arguments)
{
    PyObject *type;
    unsigned long at[7];
    if (!PyArg_ParseTuple(arguments, "O!(kkkkkkk)", &PyType_Type, &type, &at[0], &at[1], &at[2],
                          &at[3], &at[4], &at[5], &at[6]))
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
                                    {"send", FASTCALL(send_plain)},
                                    {"recv", FASTCALL(recv_plain)},
                                    {"request", FASTCALL(request_plain)},
                                    {0}};
    static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "_speedups", .m_size = -1,
                                     .m_methods = methods};
    for (size_t i = 0; i < ATTRIBUTE_COUNT; i++)
        if (!(attribute_names[i] = PyUnicode_InternFromString(attribute_texts[i])))
            return NULL;
    return (no_arguments = PyTuple_New(0)) ? PyModule_Create(&definition) : NULL;
}
