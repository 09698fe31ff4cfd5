import { revalidatePath, revalidateTag } from "next/cache";

export async function POST(request) {
  const { path, profile, tag } = await request.json();
  if (path !== undefined) revalidatePath(path);
  else revalidateTag(tag, profile);
  return Response.json({ done: true });
}
