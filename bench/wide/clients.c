/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The clients beside hiredis, libcurl and grpc-go.
 *
 *     redis, redis-fibers  SIZE PORT WORD...   SIZE commands at once; the word @N is N random bytes
 *     http1, http2         SIZE URL [close]    SIZE requests at once
 *     grpc                 SIZE ADDRESS        an echo of SIZE bytes
 */
#include <curl/curl.h>
#include <hiredis/hiredis.h>
#include <stdlib.h>
#include <string.h>

#include "bench/wide/turns.h"
#include "skein/fiber.h"
#include "skein/http_client.h"
#include "skein/redis.h"
#include "skein/rpc.h"
#include "skein/tls.h"

#define WORD_COUNT_MAX 8
#define ROUND_COUNT 8 /* of the requests that run at once, in one operation */
#define PIECE_BYTES 65536
#define AUTHORITY "ecdsa.pem"

static struct skein_redis_arg command[WORD_COUNT_MAX];
static size_t word_count;

static void
read_command(void)
{
    for (char **word = wide_words + 1; *word && word_count < WORD_COUNT_MAX; word++) {
        size_t bytes = **word == '@' ? strtoul(*word + 1, NULL, 10) : strlen(*word);
        command[word_count++] =
            (struct skein_redis_arg){**word == '@' ? wide_noise(bytes) : *word, bytes};
    }
}

static struct skein_redis *
open_redis(void)
{
    struct skein_redis *redis;
    char url[64];
    read_command();
    snprintf(url, sizeof url, "redis://127.0.0.1:%s", wide_words[0]);
    wide_check(skein_redis_open(&redis, url, NULL, NULL, SKEIN_NEVER));
    return redis;
}

static int
call_redis(void *redis, size_t index)
{
    struct skein_redis_reply reply;
    wide_check(skein_redis_call(redis, command, word_count, &reply, SKEIN_NEVER));
    skein_redis_reply_deinit(&reply);
    return 0;
}

static void
ours_redis(void)
{
    struct skein_redis *redis = open_redis();
    struct skein_redis_step *steps = calloc(wide_size, sizeof *steps);
    struct skein_redis_reply *replies = calloc(wide_size, sizeof *replies);
    for (size_t i = 0; i < wide_size; i++)
        steps[i] = (struct skein_redis_step){command, word_count};
    while (wide_size == 1 && wide_next(1))
        call_redis(redis, 0);
    while (wide_next(wide_size)) {
        wide_check(skein_redis_pipeline(redis, steps, wide_size, replies, SKEIN_NEVER));
        for (size_t i = 0; i < wide_size; i++)
            skein_redis_reply_deinit(&replies[i]);
    }
}

static void
ours_redis_fibers(void)
{
    struct skein_redis *redis = open_redis();
    while (wide_next(ROUND_COUNT * wide_size))
        wide_check(skein_for_each(ROUND_COUNT * wide_size, wide_size, call_redis, redis));
}

static void
hiredis(void)
{
    redisContext *redis = redisConnect("127.0.0.1", (int)strtol(wide_words[0], NULL, 10));
    const char *texts[WORD_COUNT_MAX];
    size_t lengths[WORD_COUNT_MAX];
    read_command();
    for (size_t i = 0; i < word_count; i++) {
        texts[i] = command[i].data;
        lengths[i] = command[i].bytes;
    }
    while (wide_next(wide_size)) {
        for (size_t i = 0; i < wide_size; i++)
            redisAppendCommandArgv(redis, (int)word_count, texts, lengths);
        for (size_t i = 0; i < wide_size; i++) {
            redisReply *reply;
            wide_require(redisGetReply(redis, (void **)&reply) == REDIS_OK);
            wide_require(reply->type != REDIS_REPLY_ERROR && reply->type != REDIS_REPLY_NIL);
            freeReplyObject(reply);
        }
    }
}

static bool
is_http2(void)
{
    return strcmp(wide_name, "http2") == 0;
}

static size_t
request_count(void)
{
    return wide_size == 1 ? 1 : ROUND_COUNT * wide_size;
}

static int
fetch(void *client, size_t index)
{
    static char piece[PIECE_BYTES];
    const struct skein_http_field field = {"Connection", "close"};
    const struct skein_http_request request = {
        .url = wide_words[0], .headers = &field, .header_count = wide_words[1] != NULL};
    struct skein_http_exchange *x;
    wide_check(skein_http_fetch(client, &request, &x, SKEIN_NEVER));
    wide_require(skein_http_status(x) == 200);
    while (wide_check(skein_http_read(x, piece, sizeof piece, SKEIN_NEVER)) > 0)
        continue;
    skein_http_close(x);
    return 0;
}

static void
ours_http(void)
{
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    const struct skein_tls_options tls = {.ca_file = AUTHORITY};
    struct skein_http_client *client;
    options.tls = &tls;
    options.protocol = is_http2() ? SKEIN_HTTP_AUTO : SKEIN_HTTP_1;
    options.body_bytes_max = 1 << 30;
    wide_check(skein_http_client_open_why(&client, &options, NULL));
    while (wide_next(request_count()))
        wide_check(skein_for_each(request_count(), wide_size, fetch, client));
}

static size_t
drop_body(char *data, size_t size, size_t count, void *arg)
{
    return size * count;
}

static CURL *
open_transfer(void)
{
    CURL *transfer = curl_easy_init();
    curl_easy_setopt(transfer, CURLOPT_URL, wide_words[0]);
    curl_easy_setopt(transfer, CURLOPT_NOPROXY, "*");
    curl_easy_setopt(transfer, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(transfer, CURLOPT_FAILONERROR, 1L);
    curl_easy_setopt(transfer, CURLOPT_CAINFO, AUTHORITY);
    curl_easy_setopt(transfer, CURLOPT_CAPATH, NULL);
    curl_easy_setopt(transfer, CURLOPT_WRITEFUNCTION, drop_body);
    curl_easy_setopt(transfer, CURLOPT_BUFFERSIZE, (long)PIECE_BYTES);
    curl_easy_setopt(transfer, CURLOPT_FORBID_REUSE, (long)(wide_words[1] != NULL));
    curl_easy_setopt(transfer, CURLOPT_PIPEWAIT, (long)is_http2());
    if (!is_http2())
        curl_easy_setopt(transfer, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    return transfer;
}

static void
libcurl(void)
{
    CURLM *multi = curl_multi_init();
    CURL **idle = calloc(wide_size, sizeof *idle);
    size_t idle_count = 0;
    while (idle_count < wide_size)
        idle[idle_count++] = open_transfer();
    while (wide_next(request_count())) {
        for (size_t unsent = request_count(); unsent > 0 || idle_count < wide_size;) {
            int ignored;
            if (unsent == 0 || idle_count == 0)
                curl_multi_poll(multi, NULL, 0, 1000, NULL);
            for (; unsent > 0 && idle_count > 0; unsent--)
                curl_multi_add_handle(multi, idle[--idle_count]);
            curl_multi_perform(multi, &ignored);
            for (CURLMsg *done; (done = curl_multi_info_read(multi, &ignored));) {
                wide_require(done->data.result == CURLE_OK);
                idle[idle_count] = done->easy_handle;
                curl_multi_remove_handle(multi, idle[idle_count++]);
            }
        }
    }
}

static void
ours_grpc(void)
{
    static const struct skein_rpc_method echo = {"/wide.Bytes/Echo", &skein_rpc_bytes_codec};
    struct skein_rpc_bytes request = {wide_noise(wide_size), wide_size};
    struct skein_rpc_channel *channel;
    wide_check(skein_rpc_channel_open_why(&channel, wide_words[0], NULL, NULL));
    while (wide_next(1)) {
        struct skein_rpc_call *call = skein_rpc_open(channel, &echo, SKEIN_NEVER);
        void *response;
        wide_check(skein_rpc_request(call, &request, &response));
        skein_rpc_close(call);
    }
}

const struct wide_case wide_cases[] = {
    {"redis", ours_redis, hiredis, 1}, {"redis-fibers", ours_redis_fibers, hiredis, 1},
    {"http1", ours_http, libcurl, 1},  {"http2", ours_http, libcurl, 1},
    {"grpc", ours_grpc, NULL, 1},      {NULL},
};
