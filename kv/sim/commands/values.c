/* SPDX-License-Identifier: Apache-2.0 */
/* What the generator needs beyond the command table: the values of arguments, and subcommands. */
#include <string.h>

#include "kv/sim/commands/generate.h"

#define NAMES "m%6,m%6,m%6,m%400,%8,m%4-%w"
#define SCORES "%10,%10,-%5,%100.%100,%1000,inf,-inf,1e%20"
#define STREAM_IDS "%i,%i,%i,%i,%30-%3,%30,0"

/* The first row counts whose name is the argument's, and whose context is part of the command's
 * group and name. Any other argument is a small number. */
static const struct {
    const char *context, *names, *values;
} values[] = {
    {"", " key source destination newkey ", "%k"},
    {"hyperloglog", " element ", "%100000"},
    {"", " member field element pivot old ", NAMES},
    {"", " digest ", "2d06800538d394c2,2D06800538D394C2,0123456789abcdef"}, /* of "", and of none */
    {"", " many ", "m%400,m%400,m%100000,m%1000-%w"},
    {"", " number ", "%100000"},
    {"bitfield", " value increment ", "%100,-%100,%10000000000"},
    {"setbit", " value ", "0,1,1"},
    {"", " value message ", "%100,%100,-%9.%9,v%9,,m%6,v%w"},
    {"float", " increment ", "%9.%999,-%9.%9,%5,1e%25,-1e-%9"},
    {"increx", " increment ", "%10,%10,%10,-%10,%9.%9,9223372036854775807"},
    {"", " lower ", "0,-%20,%5"},
    {"", " upper ", "%20,%100,%100,%9.%9"},
    {"zincrby", " increment ", SCORES},
    {"", " increment decrement ", "%10,%10,-%10,9223372036854775807"},
    {"", " score ", SCORES},
    {"", " weight ", "%4,%4,-1,0.5,inf"},
    {"lex", " min max ", "-,+,[m%6,(m%6,[m%400"},
    {"zrangestore", " min max ", "%5,-%5,-1,0,(%9,[m%6,+,-"},
    {"", " min max ", "-inf,+inf,%10,(%10,%1000"},
    {"zrange", " start stop ", "0,-1,%5,-%5,%300,(%9,[m%6,+,-"},
    {"stream", " start end ", "-,+,-,+,(%i," STREAM_IDS},
    {"", " start stop end index ", "0,0,-1,-1,%5,-%5,%300,-%300"},
    {"xreadgroup", " id ", ">,>,>,0,%i"},
    {"xread", " id ", "$,+," STREAM_IDS},
    {"xadd", " id ", "%30-%3,%30-*,%T,%T-*,%i"},
    {"", " id ", STREAM_IDS},
    {"", " threshold ", "%5,%200,%200,%i"},
    {"", " group ", "g0,g0,g%3"},
    {"", " consumer ", "c%3"},
    {"", " min-idle-ms ", "0,0,%500"},
    {"", " seconds ", "1,%4,%100,%100"},
    {"", " ms ", "%50,%500,%3000,%100000"},
    {"", " ttl-ms ", "0,0,%3000,%T"},
    {"", " unix-seconds ", "%t,%t,%t0,1"},
    {"", " unix-ms ", "%T,%T,%T0,1"},
    {"", " timeout ", "0.0%9,0.0%9,0.%4"},
    {"", " timeout-ms ", "%20"},
    {"bitfield", " offset ", "%100,#%20"},
    {"bitfield", " type ", "i8,u8,i%65,u%64,i64"},
    {"", " mode ", "WRAP,SAT,FAIL"},
    {"bit", " offset ", "%64,%64,%20000"},
    {"", " offset ", "%3,%3,%300"},
    {"", " bit ", "0,1"},
    {"rand", " count ", "%5,%5,-%5,%300,-%300"},
    {"lrem", " count ", "%3,-%3"},
    {"", " count limit length ", "1,%5,%5,%200"},
    {"", " rank ", "1,-1,%4,-%4"},
    {"", " db ", "0,1,1,2,%16"},
    {"", " cursor ", "0,0,%c,%c,%100000000000000"},
    {"sort", " pattern ", "#,nosort,{0}string*,{0}hash*->m%6,w_*"},
    {"pubsub", " pattern ", "*,ch*,ch[0-1],__key*"},
    {"", " pattern ", "*,*,m*,m?,*[0-3],*[^1]?,{0}*,m\\1*,*a*b*c*d*"},
    {"", " type ", "string,list,set,zset,hash,stream"},
    {"", " channel shardchannel ", "ch%3"},
    {"", " longitude ", "13.%9999,13.%9999,%180,-%180"},
    {"", " latitude ", "52.%9999,52.%9999,%86,-%86"},
    {"", " radius width height ", "%100,%1000,%20000"},
    {"", " unit ", "M,KM,KM,FT,MI"},
    {"", " payload ", "%p"},
    {"", " libraries ", "%f"},
    {"", " script ", "%s"},
    {"", " sha1 ", "%h"},
    {"", " library ", "%l"},
    {"", " library-name ", "one,two,o*"},
    {"", " function ", "push,push,peek,peek,fail,count,none"},
    {"", " arg ", "%100,m%6"},
    {"", " client-id ", "%n,%n,%50"},
    {"", " name username password ", "default,default,name%3"},
    {"", " protocol ", "2,3,3,4"},
    {"", " command ", "get,set,zadd,xadd,sort,geosearch,eval,client,bitfield,none"},
    {"", " category ", "read,write,list,admin,blocking,none"},
    {"", " section ",
     "server,clients,memory,persistence,stats,replication,cpu,errorstats,cluster,keyspace,"
     "commandstats,skein,all,default,everything"},
    {"", " setting ", "*,max*,*-max-*,save,databases,port,notify*,client-*,loglevel,timeout"},
    {"", " events ", "KEA,KEA,Ex,Kg$lshz,Etn,,?"},
    {"", " size ", "32mb,1gb,64000kb,x"},
    {"", " limits ", "pubsub 8mb 0 0,normal 0 0 0 pubsub 32mb 8mb 60,pubsub x"},
    {"", " master ", "sim,mymaster"},
    {"", " prefix ", "{0},{1}s,{"},
    {"", " mistake ", ",x,-1,0,1.5,nan,(,9223372036854775807,-9223372036854775808,COUNT,%k"},
};

#define GEO_OPTIONS "[WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC|DESC]"
#define GEO_STORE "<" GEO_OPTIONS "|[COUNT count] [ASC] <STORE|STOREDIST> key>"

/* Subcommands that change the cluster are the simulated operator's. */
static const struct {
    const char *name, *syntax;
} syntaxes[] = {
    {"acl", "WHOAMI|USERS|LIST|GETUSER name|CAT [category]|DRYRUN name command [key] [value]|"
            "GENPASS [count]|LOG [count|RESET]|DELUSER name|SETUSER name|LOAD|SAVE|HELP"},
    {"client",
     "ID|ID|INFO|LIST [TYPE <NORMAL|PUBSUB|MASTER>|ID client-id+]|GETNAME|SETNAME name|"
     "SETINFO <LIB-NAME|LIB-VER> name|NO-EVICT <ON|OFF>|CAPA REDIRECT|GETREDIR|TRACKINGINFO|"
     "KILL ID client-id [TYPE <NORMAL|PUBSUB>] [USER name] [SKIPME <YES|NO>] [MAXAGE seconds]|"
     "KILL <ADDR|LADDR> '10.9.9.9:1|KILL '10.9.9.9:1|UNBLOCK client-id [TIMEOUT|ERROR]|"
     "PAUSE timeout-ms [WRITE|ALL]|UNPAUSE|REPLY <ON|OFF|SKIP>|CACHING <YES|NO>|"
     "TRACKING ON [REDIRECT client-id] [BCAST [PREFIX prefix]+|OPTIN|OPTOUT] [NOLOOP]|"
     "TRACKING ON [BCAST|OPTIN|OPTOUT]|TRACKING OFF|HELP"},
    {"cluster", "INFO|NODES|SLOTS|SHARDS|KEYSLOT key|MYID|HELP"},
    {"command", "COUNT|DOCS command+|INFO command+|<GETKEYS|GETKEYSANDFLAGS> command key+|HELP|"
                "LIST [FILTERBY <PATTERN pattern|ACLCAT category|MODULE name>]"},
    {"config", "GET setting+|GET setting|RESETSTAT|HELP|SET <'notify-keyspace-events events|"
               "'notify-keyspace-events events|'client-output-buffer-limit limits|'save ms|"
               "'databases db|'proto-max-bulk-len size|'hz count|'appendonly 'yes|name value>+"},
    {"function", "LOAD [REPLACE] library|LOAD REPLACE library|LOAD REPLACE library|DUMP|STATS|"
                 "LIST [LIBRARYNAME library-name] [WITHCODE]|DELETE library-name|KILL|HELP|"
                 "RESTORE libraries [FLUSH|APPEND|REPLACE]|FLUSH [ASYNC|SYNC]"},
    {"georadius", "key longitude latitude radius unit " GEO_STORE},
    {"georadius_ro", "key longitude latitude radius unit " GEO_OPTIONS},
    {"georadiusbymember", "key member radius unit " GEO_STORE},
    {"georadiusbymember_ro", "key member radius unit " GEO_OPTIONS},
    {"latency", "LATEST|HISTORY 'command|RESET ['command]|HELP"},
    {"memory", "USAGE key [SAMPLES count]|USAGE key|STATS|HELP"},
    {"pubsub", "<CHANNELS|SHARDCHANNELS> [pattern]|NUMPAT|<NUMSUB|SHARDNUMSUB> [channel]+|HELP"},
    {"replconf", "[CAPA EOF] [RDB-ONLY 1] [RDB-FILTER-ONLY FUNCTIONS]"},
    {"script", "LOAD script|LOAD script|EXISTS sha1+|FLUSH [ASYNC|SYNC]|KILL|HELP"},
    {"sentinel", "<GET-MASTER-ADDR-BY-NAME|MASTER|REPLICAS|SENTINELS|CKQUORUM> master|MASTERS|"
                 "MYID|HELP"},
    {"skein", "READ [LINEARIZABLE|LEASE|FOLLOWER|STALE ms]|LEADER|SLOT key+|MEMBERS|HELP|"
              "PARTITIONS [count]|CAN-STOP count|SESSION <OPEN [ms]|CLOSE count>|"
              "ONCE count count INCR key"},
    {"slowlog", "GET [count]|LEN|RESET|HELP"},
    {"xgroup", "CREATE key group <0|$|id> [MKSTREAM] [ENTRIESREAD count]|CREATE key group 0|"
               "SETID key group <0|$|id> [ENTRIESREAD count]|DESTROY key group|"
               "<CREATECONSUMER|DELCONSUMER> key group consumer|HELP"},
    {"xinfo", "STREAM key [FULL [COUNT count]]|GROUPS key|CONSUMERS key group|HELP"},
};

const char *
sim_values_of(const char *context, const char *name)
{
    size_t bytes = strlen(name);
    for (size_t i = 0; i < BASE_COUNT_OF(values); i++)
        for (const char *at = values[i].names; (at = strstr(at, name)); at++)
            if (at[-1] == ' ' && at[bytes] == ' ' && strstr(context, values[i].context))
                return values[i].values;
    return "%4";
}

const char *
sim_syntax_of(const char *name)
{
    for (size_t i = 0; i < BASE_COUNT_OF(syntaxes); i++)
        if (strcmp(syntaxes[i].name, name) == 0)
            return syntaxes[i].syntax;
    return NULL;
}
